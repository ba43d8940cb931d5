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

    private static let allFlags = ManageCommand.flags(of: RuleSettings.self)
    private static let optionNames = ["provider", "without-tenant", "except", "except-path"]
    private static let guardFlags = allFlags.filter { !optionNames.contains($0.name) }
    private static let options = allFlags.filter { optionNames.contains($0.name) } + [ManageCommand.dryRun]

    static let rules = CommandSpec(
        name: "rules", summary: "Protect endpoints, and list who may visit them.",
        details: """
            A rule lifts no other guard or limit. It applies on all nodes, beside the lists in files, and no reload or apply removes it. \
            For a timeout or an affinity, an exact name wins, then the pattern with the most characters besides *, then the file. \
            See docs/rules.md.
            """,
        examples: [ExampleSpec("piko rules add ada-wiki --allow-ip 203.0.113.0/24", "Admit only the office:")],
        subcommands: [
            ManageCommand.spec(
                "add", "Protect endpoints.",
                """
                A visitor must meet each kind of flag; emails, domains and groups are one kind. Connections that don't will close. If \
                the pattern has a rule already, its other keys stay and its lists grow. Only set gives such a rule an exception.
                """,
                arguments: pattern, flags: guardFlags, needsFlag: true, otherFlags: options,
                ExampleSpec("piko rules add ada-wiki --allow-domain example.com", "Ask visitors to log in:"),
                ExampleSpec("piko rules add 'pump-*' --require-token --without-tenant", "Keep your own fleet private:"),
                ExampleSpec("piko rules add '*/box-*' --token-or-user", "Let your users open customers' devices in a browser:"),
                ExampleSpec("piko rules add ada-hooks --require-token --except-path /webhook", "Keep only one path public:"),
                ExampleSpec(
                    "piko rules add ada-api --jwt-issuer auth0 --jwt-audience api --jwt-subject '*'", "Check customers' access tokens:"),
                ExampleSpec("piko rules add ada-model --timeout 10m", "Wait longer for one endpoint's responses:"),
                ExampleSpec("piko rules add ada-mcp --affinity address", "Keep each client at one of several agents:")),
            ManageCommand.spec(
                "set", "Replace a rule in one step.",
                "The rule gets exactly these keys. Nobody else has access meanwhile, and visitors who meet them stay connected.",
                arguments: pattern, flags: guardFlags, needsFlag: true, otherFlags: options,
                ExampleSpec("piko rules set ada-wiki --allow-email ada@example.com", "Take everyone else off the list:"),
                ExampleSpec("piko rules set 'ada-*' --allow-ip 203.0.113.0/24 --dry-run", "See which endpoints it would affect:")),
            ManageCommand.spec(
                "list", "List every rule in force.", "Also shows the rules of files and tenants, and where each comes from.",
                flags: [FlagSpec(name: "search", placeholder: "TEXT", help: "Only those with this text in their pattern or guards.")],
                ExampleSpec("piko rules list --search ada", "Find ada's rules:")),
            ManageCommand.spec(
                "remove", "Remove a rule.", "Removes all that piko rules add has added for exactly this pattern.", arguments: pattern,
                flags: [ManageCommand.dryRun],
                ExampleSpec("piko rules remove ada-wiki", "Open the wiki again:")),
        ])

    static let explain = ManageCommand.spec(
        "explain", "Tell who owns an endpoint, and who has access.",
        "Shows the owner, the agents, and each address with its guards. A URL or a port selects one address. It sends no request.",
        arguments: [ArgumentSpec(name: "TARGET", help: "NAME, TENANT/NAME, a port's number, or an http, https, tls, tcp or udp URL.")],
        ExampleSpec("piko explain ada-db", "See the access at each address of an endpoint:"),
        ExampleSpec("piko explain https://ada-wiki.piko.example.com/", "Check that a site is protected:"),
        ExampleSpec("piko explain tcp://piko.example.com:20001", "See where a port leads:"))

    static func run(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        let name = VisibleText.escaping(command.name)
        switch command.verb {
        case "add", "set":
            for flag in allFlags { try command.refuseEmpty(flag.name) }
            var request = try command.request(RuleRequest.self, with: [JSONMember("match", .string(command.name))])
            // Split at its blanks or commas, "Domain Admins" would admit two other groups.
            let groups = command.invocation.flags.filter { $0.name == "allow-group" }.map(\.value)
            if !groups.isEmpty { request.settings.groups = groups }
            let subjects = command.invocation.flags.filter { $0.name == "jwt-subject" }.map(\.value)
            if !subjects.isEmpty { request.settings.callers.subjects = subjects }
            func sentence(_ answer: JSONValue) -> String {
                let rule = RuleDocument(answer)
                let result = rule.result.map { "\n" + VisibleText.escaping($0) } ?? ""
                return "The rule for \(name) is now: \(VisibleText.escaping(rule.summary))." + result
            }
            if command.verb == "add" { return try command.change(.post, "rules", request.json, hint: hintOnTenants, saying: sentence) }
            return try command.change(.put, command.path(in: "rules"), request.settings.json, hint: hintOnTenants, saying: sentence)
        case "remove":
            return try command.change(.delete, command.path(in: "rules")) { _ in "Removed the rule for \(name)." }
        default:
            let hint = "No rules. Protect an endpoint with: piko rules add ENDPOINT --require-token"
            let listing = Listing(["match", "source"], remark: "summary")
            return try command.printList("rules", columns: ["match", "source", "summary"], listing: listing, ifEmpty: hint)
        }
    }

    private static func hintOnTenants(_ answer: JSONValue) -> String? {
        let rule = RuleDocument(answer)
        guard rule.isWithoutTenant != true, !rule.match.contains("/"), let changes = rule.receipt.report?.changes else { return nil }
        guard changes.flatMap(\.owners).contains(where: { $0.owner.kind == .tenant }) else { return nil }
        return "To leave tenants out, use piko rules set with --without-tenant."
    }

    static func explain(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        let answer = try command.client.call(.get, "explain?url=" + PercentText.encode(command.name))
        let explanation = Explanation(answer)
        let hasSeveralWays = explanation.ways.count > 1
        var lines = ["Owner:     " + explanation.owner.text]
        if let endpoint = explanation.endpoint {
            lines.append("Endpoint:  \(endpoint)" + (hasSeveralWays ? "" : ", by \(explanation.way ?? .name)"))
            lines.append("Agents:    \(explanation.agents)")
        }
        lines += explanation.verdict.guards.map { "Guard:     \($0.summary) (\($0.source): \($0.match))" }
        let guards = explanation.verdict.guards
        let others = (explanation.rules ?? []).filter { rule in
            !rule.values.isEmpty || !guards.contains { $0.match == rule.match && $0.source == rule.source }
        }
        lines += others.map { "Rule:      \($0.summary) (\($0.source): \($0.match))" }
        lines += (explanation.excepted ?? []).map { "Excepted:  \($0.summary) (\($0.source): \($0.match))" }
        for way in explanation.ways where hasSeveralWays {
            lines.append("Access:    \(way.address) is \(way.state.term)." + (way.state == .open ? "" : " \(way.verdict.summary)"))
        }
        lines += explanation.notes + [explanation.verdict.summary]
        return command.print(answer, saying: lines.map { VisibleText.escaping($0) }.joined(separator: "\n"))
    }
}
