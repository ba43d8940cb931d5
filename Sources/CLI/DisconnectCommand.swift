// `piko server disconnect`: its flags, and what of a request to the server each of them is.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelpers
import PikoJSON

enum DisconnectCommand {
    /// Returns the exit status.
    static func run(_ invocation: Invocation) throws(CommandFailure) -> Int32 {
        var answer = DisconnectAnswer(try ClusterCommands.ask("disconnect", invocation, .object(invocation.disconnected)))
        let warnings = answer.warnings.take() ?? []
        let failures = answer.failures.take() ?? []
        guard Output.print(YAML.write(JSONAsYAML.convert(answer.json, isSorted: false))) else { return 1 }
        for warning in warnings { Output.complain("warning: \(VisibleText.escaping(warning))\n") }
        if answer.isComplete { return 0 }
        for failure in failures { Output.complain("piko: \(VisibleText.escaping(failure))\n") }
        return 1
    }
}

/// Whom the command disconnects.
enum DisconnectFlags {
    /// Each flag, with the member of the request that has its value.
    static let all: [(flag: FlagSpec, member: String)] = [
        (FlagSpec(name: "tenant-id", placeholder: "TENANT", help: "Disconnect this tenant's agents and clients."), "tenant"),
        (
            FlagSpec(
                name: "endpoint", placeholder: "ENDPOINT",
                help: "Disconnect this endpoint's agents and clients. ENDPOINT matches in every tenant, TENANT/ENDPOINT in one."),
            "endpoint"
        ),
        (
            FlagSpec(
                name: "agent-id", placeholder: "ID",
                help: "Disconnect this agent and end its requests. piko server status upstream tunnels lists the agent IDs."),
            "agent_id"
        ),
        (FlagSpec(name: "sub", placeholder: "SUBJECT", help: "Disconnect agents and clients whose token has this sub claim."), "sub"),
        (FlagSpec(name: "jti", placeholder: "ID", help: "Disconnect agents and clients whose token has this jti claim."), "jti"),
        (
            FlagSpec(
                name: "authenticated", placeholder: "BOOL", isTruth: true,
                help: "Disconnect every agent and client that came with a token or a login. Use it after you have replaced stolen keys."),
            "authenticated"
        ),
    ]

    static let command = CommandSpec(
        name: "disconnect", summary: "Disconnect agents and clients from the whole cluster.",
        details: """
            Closes the connections of agents and clients on every node of the cluster. A connection must match all given flags. \
            Prints how many connections this node closed, and which other nodes it notified. Agents reconnect at once if their token \
            is still valid. To lock a token out, use piko token revoke, which also closes its connections. The exit \
            status is 1 if a worker of this node may have left connections open. --authenticated also checks the notified nodes.
            """,
        command: .serverDisconnect, flags: ServerCommands.controlFlags + all.map(\.flag), needsOneOf: all.map(\.flag.name),
        examples: [
            ExampleSpec("piko server disconnect --tenant-id acme", "Disconnect all agents and clients of a tenant:"),
            ExampleSpec("piko server disconnect --endpoint web --sub device-17", "Disconnect one device from an endpoint:"),
        ])
}

extension Invocation {
    /// Whom `piko server disconnect` is about: members of the request to the server, and their values.
    var disconnected: [JSONMember] {
        DisconnectFlags.all.compactMap { flag, member in
            guard let text = flags.last(where: { $0.name == flag.name })?.value else { return nil }
            if flag.isTruth, let truth = try? Bool(settingText: text) { return JSONMember(member, .bool(truth)) }
            return JSONMember(member, .string(text))
        }
    }
}
