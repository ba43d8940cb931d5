// `piko fleet revoke`. It changes the cluster's records, so it uses the API.

import PikoConfig
import PikoHelpers
import PikoText
import PikoWire

enum DeviceRevocation {
    static let command = ManageCommand.spec(
        "revoke", "Lock a device out for good.", "Closes the device's tunnels at all nodes. Its key can't enrol again.",
        arguments: [FleetCommands.device], flags: [FlagSpec(name: "tenant-id", placeholder: "TEXT", help: "The tenant that owns it.")],
        ExampleSpec("piko fleet revoke pump-k7d2m9xq4hw8rt3ncb5f", "Lock out a stolen device:"))

    static func run(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        let tenant: String = try command.value("tenant-id") ?? ""
        let path = command.path(in: "devices") + "/revocation?" + PercentText.query([("tenant", tenant)])
        return command.print(try command.client.call(.post, path), saying: "Revoked \(command.name).")
    }
}
