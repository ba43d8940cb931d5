// `piko fleet name`. It changes the cluster's records, so it uses the API.

internal import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelpers
import PikoJSON
import PikoText
import PikoWire

enum DeviceNaming {
    private static let removeFlag = FlagSpec(name: "remove", placeholder: "BOOL", isTruth: true, help: "Remove the device's alias.")

    static let command = ManageCommand.spec(
        "name", "Give a device an alias.",
        """
        piko fleet, piko status, piko events and the web UI show the alias, and take it in place of the device's name. An alias never \
        routes; piko connect --alias looks it up.
        """,
        arguments: [FleetCommands.device, ArgumentSpec(name: "ALIAS", help: "Up to 40 of a-z, 0-9 and inner hyphens.", isOptional: true)],
        flags: [FleetCommands.tenantFlag, removeFlag],
        ExampleSpec("piko fleet name box-k7d2m9xq4hw8rt3ncb5f berlin-1 --tenant-id acme", "Name a customer's device:"),
        ExampleSpec("piko fleet name berlin-1 --remove --tenant-id acme", "Free the alias:"))

    static func run(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        let removes: Bool = try command.value(removeFlag.name) ?? false
        let alias = command.invocation.arguments.dropFirst().first
        guard removes == (alias == nil) else {
            Output.complain("piko: fleet name needs either ALIAS or --remove\n")
            return 2
        }
        let path = try FleetCommands.apiPath(command, "alias")
        guard let alias else { return command.print(try command.client.call(.delete, path), saying: "Removed the alias.") }
        let request = try command.request(DeviceAlias.self, with: [JSONMember("alias", .string(alias))])
        let answer = try command.client.call(.put, path, request.json)
        return command.print(answer, saying: "\(VisibleText.escaping(answer.text("name"))) is now called \(alias).")
    }
}
