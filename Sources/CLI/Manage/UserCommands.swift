// `piko users`: the people who are invited.

import PikoConfig
import PikoHelpers
import PikoJSON
import PikoOwners
import PikoReactor
import PikoWire

enum UserCommands {
    private static let user = [ArgumentSpec(name: "NAME", help: "The user.")]
    private static let settings = [
        FlagSpec(
            name: "reach", placeholder: "ENDPOINT", isList: true,
            help: "Other people's private endpoints that the user may connect to, but not serve. A name may end with *."),
        FlagSpec(name: "host", placeholder: "HOST", isList: true, help: "The hosts that the user may claim, such as *.example.com."),
        FlagSpec(
            name: "port", placeholder: "PORTS", isList: true,
            help: """
                The public ports that it may claim: a number, a range or any. The server must offer them in proxy.ports, for example \
                {bind_addr: ":20000-20099", route: agents}.
                """),
        FlagSpec(name: "max-endpoints", placeholder: "NUMBER", help: "How many endpoints it may serve at once on each node."),
        ManageCommand.note,
    ]

    static let users = CommandSpec(
        name: "users", summary: "List, invite, change and revoke users.",
        details: "A user may serve and reach the endpoints NAME and NAME-*. A change at one node applies to the whole cluster.",
        examples: [ExampleSpec("piko users change bob --reach ada-db", "Let bob connect to ada's database:")],
        subcommands: [
            ManageCommand.spec(
                "list", "List the users.", "Shows what each user shares now, when it was last seen, and when its invite expires.",
                flags: ManageCommand.listFlags, ExampleSpec("piko users list --state online", "See who shares something:")),
            ManageCommand.spec(
                "show", "Show what a user may do.", "Also tells why a user is blocked.", arguments: user,
                ExampleSpec("piko users show ada", "Show ada:")),
            ManageCommand.spec(
                "invite", "Invite a user, or renew an invite.",
                "Prints a piko login command, as piko server invite does. Earlier invites stay valid.", arguments: user,
                flags: [ManageCommand.expires("invite", "8760h")] + settings, ExampleSpec("piko users invite ada", "Invite ada for a year:")
            ),
            ManageCommand.spec(
                "change", "Change what a user may reach and claim.",
                "Each flag replaces that whole list, and '' empties it. The user needs no new token. What is no longer permitted closes.",
                arguments: user, flags: settings,
                ExampleSpec("piko users change bob --reach 'ada-db,pump-*'", "Let bob use piko connect with these endpoints:"),
                ExampleSpec("piko users change bob --reach ''", "Take that back:"),
                ExampleSpec("piko users change ada --host shop.example.com --port any", "Let ada claim a host and ports:")),
            ManageCommand.spec(
                "suspend", "Lock a user out for now.", "Closes the user's connections. Its names and invites stay.", arguments: user,
                ExampleSpec("piko users suspend ada", "Suspend ada:")),
            ManageCommand.spec(
                "resume", "End a user's suspension.", "The user's invites work again.", arguments: user,
                ExampleSpec("piko users resume ada", "Let ada back in:")),
            ManageCommand.spec(
                "revoke", "End a user's access for good.",
                "Ends its invites, closes its connections, and frees its hosts and ports. As root, it also removes an SSH key here.",
                arguments: user, ExampleSpec("piko users revoke ada", "Revoke ada:")),
        ])

    static func run(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        let (client, path) = (command.client, command.path(in: "users"))
        switch command.verb {
        case "list":
            return try command.printList(
                "users", columns: ["name", "state", "online", "reach", "last_seen", "expires", "note"],
                ifEmpty: "No users. Invite one with: piko users invite NAME")
        case "invite": return try invite(command, path)
        case "change":
            let changes = try changes(command)
            if !changes.allMembers.isEmpty { return command.print(try client.call(.patch, path, changes)) }
            Output.complain("piko: users change needs one of \(settings.map { "--" + $0.name }.joined(separator: ", "))\n")
            return 2
        case "suspend", "resume": return try suspend(command, path)
        case "revoke": return try revoke(command, path)
        default: return command.print(try client.call(.get, path))
        }
    }

    private static func revoke(_ command: ManageCommand, _ path: String) throws(CommandFailure) -> Int32 {
        let (client, name, mark) = (command.client, command.name, command.name + InviteOrder.sshMark)
        let status = command.print(try client.call(.delete, path), saying: "Revoked \(name).")
        let revoked = try client.list("revocations", [("search", mark)]).filter { $0["tenant"] == .null }
        let ids = revoked.map { $0.text("jti") }.filter { $0.hasPrefix(mark) }
        if client.isLocal, ProgramEnvironment.userIdentifier == 0, try SSHAccess.remove(ids: ids) {
            Output.complain("The SSH key is removed.\n")
        } else if !ids.isEmpty {
            Output.complain("\(name) had an SSH key. To remove it, run piko server invite --revoke \(name) as root on its node.\n")
        }
        return status
    }

    /// Suspends or resumes a user or a tenant.
    static func suspend(_ command: ManageCommand, _ path: String) throws(CommandFailure) -> Int32 {
        let suspends = command.verb == "suspend"
        let answer = try command.client.call(.patch, path, JSONValue(fields: ["suspended": .bool(suspends)]))
        return command.print(answer, saying: "\(suspends ? "Suspended" : "Resumed") \(command.name).")
    }

    private static func changes(_ command: ManageCommand) throws(CommandFailure) -> JSONValue {
        let endpointsMax: Int? = try command.value("max-endpoints")
        return JSONValue(fields: [
            "hosts": command.list("host"), "ports": command.list("port"), "reach": command.list("reach"),
            "max_endpoints": endpointsMax.map { .count($0) }, "note": command.text("note"),
        ])
    }

    private static func invite(_ command: ManageCommand, _ path: String) throws(CommandFailure) -> Int32 {
        let request = try changes(command).updating(fields: ["expires_in": try command.lifetime()])
        let invite = try command.client.call(.post, path + "/invites", request)
        return command.print(
            secret: invite.text("command"), of: invite,
            "Invited \(command.name) \(ManageCommand.validity(invite)). Send \(command.name) this command privately:")
    }
}
