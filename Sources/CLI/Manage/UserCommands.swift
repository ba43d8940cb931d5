// `piko users`: the people who are invited.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelpers
import PikoJSON
import PikoOwners
import PikoReactor
import PikoWire

enum UserCommands {
    private static let user = [ArgumentSpec(name: "NAME", help: "The user.")]
    private static let settings = ManageCommand.flags(of: UserChange.self)
    private static let dryRun = FlagSpec(
        name: ManageCommand.dryRun.name, placeholder: "BOOL", isTruth: true, help: "Only say whether something would change.")
    private static let reachTime = FlagSpec(
        name: "for", placeholder: "DURATION", help: "Add the items of --reach for this time. Their connections then close.")

    static let users = CommandSpec(
        name: "users", summary: "List, invite, change and revoke users.",
        details: "A user may serve and reach the endpoints NAME and NAME-*. A change at one node applies to the whole cluster.",
        examples: [ExampleSpec("piko users change bob --reach ada-db", "Let bob connect to ada's database:")],
        subcommands: [
            ManageCommand.spec(
                "list", "List the users.", "Shows what each user shares now, when it was last seen, and when its invite expires.",
                flags: ManageCommand.listFlags, ExampleSpec("piko users list --state online", "See who shares or visits something:")),
            ManageCommand.spec(
                "show", "Show what a user may do.", "Also tells why a user is blocked.", arguments: user,
                ExampleSpec("piko users show ada", "Show ada:")),
            ManageCommand.spec(
                "invite", "Invite a user, or renew an invite.",
                "Prints a piko login command. Earlier invites and grants stay. With --ssh-key, it prints an ssh command instead.",
                arguments: user,
                flags: [ManageCommand.expires("invite", "8760h")] + settings + [SSHInviteCommand.flag], output: InviteLine.flag,
                ExampleSpec("piko users invite ada", "Invite ada for a year:"),
                ExampleSpec("piko users invite eve --ssh-key eve.pub", "Let eve use ssh -R, without installing Piko:"),
                ExampleSpec("piko users invite home --expires 0 --output env > agent.env", "Make a login for a container:")),
            ManageCommand.spec(
                "put", "Add or change a user, in a script that runs again and again.",
                """
                Invites a missing user, and prints its piko login command. Otherwise it changes only what the flags name, and makes no \
                invite. A suspended user stays suspended, and a revoked one is refused. With --json, the field changed tells the outcome.
                """,
                arguments: user, flags: [ManageCommand.expires("invite", "8760h")] + settings, otherFlags: [dryRun],
                output: InviteLine.flag,
                ExampleSpec("piko users put ada --reach 'pump-*' --json", "Make sure that ada exists, and may reach the pumps:")),
            ManageCommand.spec(
                "change", "Change what a user may reach, claim and use.",
                """
                Each flag replaces that whole list, and '' empties it. With --for, --reach adds to the list instead. The user needs no new \
                token. What is no longer permitted closes.
                """,
                arguments: user, flags: settings + [reachTime],
                ExampleSpec("piko users change bob --reach 'ada-db,pump-*'", "Let bob use piko connect with these endpoints:"),
                ExampleSpec("piko users change bob --reach ''", "Take that back:"),
                ExampleSpec("piko users change dana --reach acme/ssh --for 2h", "Let dana reach one endpoint for two hours:"),
                ExampleSpec("piko users change ada --reach 'acme/*' --email ada@example.com", "Let ada support a customer:"),
                ExampleSpec("piko users change ada --host shop.example.com --port any", "Let ada claim a host and ports:"),
                ExampleSpec("piko users change ada --max-byte-rate 1000000", "Limit her visitors to a megabyte a second:")),
            ManageCommand.spec(
                "suspend", "Lock a user out for now.", "Closes the user's connections. Its names and invites stay.", arguments: user,
                ExampleSpec("piko users suspend ada", "Suspend ada:")),
            ManageCommand.spec(
                "resume", "Lift a user's suspension.", "The user's invites work again.", arguments: user,
                ExampleSpec("piko users resume ada", "Let ada back in:")),
            ManageCommand.spec(
                "reset", "Replace all of a user's credentials.",
                "Ends its invites, logins and connections, and prints a new piko login command. Its grants, claims and guards stay.",
                arguments: user, flags: [ManageCommand.expires("invite", "8760h")], output: InviteLine.flag,
                ExampleSpec("piko users reset ada", "After her laptop was stolen:")),
            ManageCommand.spec(
                "revoke", "Revoke a user's access permanently.",
                """
                Ends its invites, logins and connections, and frees its hosts and ports. As root on a node, it also removes the user's SSH \
                key there, even if the user was revoked earlier.
                """,
                arguments: user, ExampleSpec("piko users revoke ada", "Revoke ada:")),
        ])

    static func run(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        let (client, path) = (command.client, command.path(in: "users"))
        switch command.verb {
        case "list":
            return try command.printList(
                "users", columns: ["name", "state", "online", "reach", "last_seen", "expires", "token_expires", "note", "email"],
                listing: Listing(["name", "state", "online", "last_seen", "expires", "reach", "note", "email"]),
                ifEmpty: "No users. Invite one with: piko users invite NAME", tableRow: withTimedReach)
        case "invite": return try invite(command, path)
        case "put": return try put(command, path)
        case "change" where command.text(reachTime.name) != nil: return try grantReach(command, path)
        case "change":
            let changes = try command.request(UserChange.self).json
            if !changes.allMembers.isEmpty { return command.print(try client.call(.patch, path, changes)) }
            Output.complain("piko: users change needs one of \(settings.map { "--" + $0.name }.joined(separator: ", "))\n")
            return 2
        case "suspend", "resume": return try suspend(command, path)
        case "reset": return try reset(command, path)
        case "revoke": return try revoke(command, path)
        default: return command.print(try client.call(.get, path))
        }
    }

    private static func withTimedReach(_ user: JSONValue) -> JSONValue {
        let timed = user.items("timed_reach").map { JSONValue.string("\($0.text("reach")) (until \($0.text("expires")))") }
        return user.updating(fields: ["reach": .array(user.items("reach") + timed)])
    }

    private static func grantReach(_ command: ManageCommand, _ path: String) throws(CommandFailure) -> Int32 {
        let change = try command.request(UserChange.self)
        guard let reach = change.reach, !reach.isEmpty, change.json.allMembers.count == 1 else {
            Output.complain("piko: --for needs --reach with an endpoint, and takes no other setting\n")
            return 2
        }
        let time: Duration = try command.value(reachTime.name) ?? .zero
        guard (1...ReachRequest.secondsMax).contains(Int(clamping: time.components.seconds)) else {
            throw CommandFailure("piko: --for: must be between 1s and 8760h")
        }
        var request = ReachRequest()
        request.reach = reach
        request.seconds = Int(time.components.seconds)
        return command.print(try command.client.call(.post, path + "/reach", request.json))
    }

    private static func revoke(_ command: ManageCommand, _ path: String) throws(CommandFailure) -> Int32 {
        let name = command.name
        if isRootOnNode(command), try command.client.find(path) == nil, try SSHAccess.remove(ids: try endedSSHInvites(command)) {
            return command.print(secret: nil, of: .object([]), "\(name) was revoked earlier. The SSH key is removed.")
        }
        let status = command.print(try command.client.call(.delete, path), saying: "Revoked \(name).")
        if try leavesSSHKey(command) {
            Output.complain("\(name) had an SSH key. To remove it, run piko users revoke \(name) as root on its node.\n")
        }
        return status
    }

    private static func reset(_ command: ManageCommand, _ path: String) throws(CommandFailure) -> Int32 {
        let answer = try command.client.call(.post, path + "/reset", command.lifetime().json)
        let status = try printInvite(answer, command, saying: "All earlier invites of \(command.name) are revoked.")
        if try leavesSSHKey(command) { Output.complain("\(command.name) had an SSH key, which no longer shares anything.\n") }
        return status
    }

    /// Removes the SSH keys of ended invites, if it runs as root on their node. Returns whether one may be left.
    private static func leavesSSHKey(_ command: ManageCommand) throws(CommandFailure) -> Bool {
        let ids = try endedSSHInvites(command)
        if isRootOnNode(command), try SSHAccess.remove(ids: ids) {
            Output.complain("The SSH key is removed.\n")
            return false
        }
        return !ids.isEmpty
    }

    private static func isRootOnNode(_ command: ManageCommand) -> Bool { command.client.isLocal && ProgramEnvironment.userIdentifier == 0 }

    private static func endedSSHInvites(_ command: ManageCommand) throws(CommandFailure) -> [String] {
        let mark = command.name + InviteOrder.sshMark
        let revoked = try command.client.list("revocations", [("search", mark)]).map { RevocationDocument($0) }
        return revoked.filter { $0.tenant == nil }.compactMap(\.id).filter { $0.hasPrefix(mark) }
    }

    /// Suspends or resumes a user or a tenant.
    static func suspend(_ command: ManageCommand, _ path: String) throws(CommandFailure) -> Int32 {
        let suspends = command.verb == "suspend"
        let answer = try command.client.call(.patch, path, JSONValue(fields: ["suspended": .bool(suspends)]))
        if suspends { return command.print(answer, saying: "Suspended \(command.name).") }
        let delay = "Its agents reconnect within ten minutes, or at once if they are restarted."
        return command.print(answer, saying: "Resumed \(command.name).", hint: delay)
    }

    private static func invite(_ command: ManageCommand, _ path: String) throws(CommandFailure) -> Int32 {
        var request = UserSettings()
        request.change = try command.request(UserChange.self)
        request.lifetime = try command.lifetime()
        if let file = command.text(SSHInviteCommand.flag.name)?.string { return try SSHInviteCommand.run(command, keyFile: file, request) }
        let answer = try command.client.call(.post, path + "/invites", request.json)
        let validity = ManageCommand.validity(InviteDocument(answer).expires)
        return try printInvite(answer, command, saying: "Invited \(command.name) \(validity).")
    }

    /// Unless a flag asks for a format, standard output gets only the invite. It stays empty for an existing user.
    private static func put(_ command: ManageCommand, _ path: String) throws(CommandFailure) -> Int32 {
        var request = UserSettings()
        request.change = try command.request(UserChange.self)
        request.lifetime = try command.lifetime()
        let isDryRun: Bool = try command.value(dryRun.name) ?? false
        let answer = try command.client.call(.post, path + (isDryRun ? "/ensure/dry-run" : "/ensure"), request.json)
        let user = UserDocument(answer)
        if let invite = user.invite {
            return try printInvite(answer, command, saying: "Invited \(command.name) \(ManageCommand.validity(invite.expires)).")
        }
        if let reach = request.change.reach {
            for timed in user.timedReach ?? [] where !reach.contains(timed.reach) {
                let kept = "\(command.name) keeps the reach to \(timed.reach) until \(timed.expires?.text ?? "its end")"
                Output.complain(VisibleText.escaping("warning: \(kept); only piko users change --reach ends it earlier") + "\n")
            }
        }
        var news = "\(command.name) already has these settings."
        if user.receipt.isChanged == true { news = isDryRun ? "This would add or change \(command.name)." : "Changed \(command.name)." }
        if user.state == .suspended { news += " The user stays suspended." }
        if user.state == .expired { news += " The user's invites have expired; for a new one, run piko users invite \(command.name)." }
        return command.print(secret: nil, of: answer, news)
    }

    private static func printInvite(_ answer: JSONValue, _ command: ManageCommand, saying news: String) throws(CommandFailure) -> Int32 {
        let invite = InviteDocument(answer["invite"] ?? answer)
        if command.wantsLoginVariable {
            let line = try InviteLine.make(invite, isLocal: command.client.isLocal)
            return command.print(secret: line, of: answer, "\(news) The line holds the token, so keep it private.")
        }
        return command.print(secret: invite.command, of: answer, InviteNote.text(after: news, for: command.name))
    }
}
