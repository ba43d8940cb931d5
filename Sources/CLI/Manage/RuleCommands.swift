// `piko rules` and `piko explain`: who may visit an endpoint.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelpers
import PikoJSON
import PikoServerSettings
import PikoText
import PikoWire

enum RuleCommands {
    private static let pattern = [
        ArgumentSpec(name: "ENDPOINT", help: "An endpoint's name, in which * stands for any text. Write TENANT/ENDPOINT for one tenant.")
    ]

    static let rules = CommandSpec(
        name: "rules", summary: "Protect endpoints, and list who may visit them.",
        details: "A rule only restricts. It applies on all nodes, beside the lists in files, and no reload or apply removes it.",
        examples: [ExampleSpec("piko rules add ada-wiki --allow-ip 203.0.113.0/24", "Admit only the office:")],
        subcommands: [
            ManageCommand.spec(
                "add", "Protect endpoints.",
                """
                A visitor must meet each kind of flag; emails and domains are one kind. Connections that don't will close. If the pattern \
                has a rule already, its guards stay and its lists grow.
                """,
                arguments: pattern, flags: ManageCommand.flags(of: RuleRequest.self), needsFlag: true,
                ExampleSpec("piko rules add ada-wiki --allow-domain example.com", "Ask visitors to log in:"),
                ExampleSpec("piko rules add 'pump-*' --require-token", "Keep a fleet private:")),
            ManageCommand.spec(
                "list", "List every rule in force.", "Also shows the rules of files and tenants, and where each comes from.",
                flags: [FlagSpec(name: "search", placeholder: "TEXT", help: "Only those with this text in their pattern or guards.")],
                ExampleSpec("piko rules list --search ada", "Find ada's rules:")),
            ManageCommand.spec(
                "remove", "Remove a rule.", "Removes all that piko rules add has added for exactly this pattern.", arguments: pattern,
                ExampleSpec("piko rules remove ada-wiki", "Open the wiki again:")),
        ])

    static let explain = ManageCommand.spec(
        "explain", "Tell who owns a URL, and who gets in.",
        "Shows the owner, the endpoint, its agents and each guard of the server. It sends no request to the service.",
        arguments: [ArgumentSpec(name: "URL", help: "An http, https, tls, tcp or udp URL.")],
        ExampleSpec("piko explain https://ada-wiki.piko.example.com/", "Check that a site is protected:"),
        ExampleSpec("piko explain tcp://piko.example.com:20001", "See where a port leads:"))

    static func run(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        let name = VisibleText.escaping(command.name)
        switch command.verb {
        case "add":
            for flag in ManageCommand.flags(of: RuleRequest.self) { try command.refuseEmpty(flag.name) }
            let request = try command.request(RuleRequest.self, with: [JSONMember("match", .string(command.name))])
            let answer = try command.client.call(.post, "rules", request.json)
            return command.print(answer, saying: "Visitors of \(name) now need \(VisibleText.escaping(RuleDocument(answer).summary)).")
        case "remove":
            return command.print(try command.client.call(.delete, command.path(in: "rules")), saying: "Removed the rule for \(name).")
        default:
            let hint = "No rules. Protect an endpoint with: piko rules add ENDPOINT --require-token"
            return try command.printList("rules", columns: ["match", "source", "summary"], ifEmpty: hint)
        }
    }

    static func explain(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        let answer = try command.client.call(.get, "explain?url=" + PercentText.encode(command.name))
        let explanation = Explanation(answer)
        let owner = [explanation.ownerKind?.rawValue ?? "nobody", explanation.owner].compactMap(\.self)
        var lines = ["Owner:     " + owner.joined(separator: " ")]
        if let endpoint = explanation.endpoint {
            lines.append("Endpoint:  \(endpoint), by \(explanation.way ?? .name)")
            lines.append("Agents:    \(explanation.agents)")
        }
        lines += explanation.guards.map { "Guard:     \($0.summary) (\($0.source): \($0.match))" }
        lines += explanation.notes + [explanation.summary]
        return command.print(answer, saying: lines.map { VisibleText.escaping($0) }.joined(separator: "\n"))
    }
}
