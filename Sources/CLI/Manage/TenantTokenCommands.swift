// `piko tenants tokens`, `revoke` and `new-keys`: who has access to a tenant, and how to end all of it.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelperJobs
import PikoHelpers
import PikoJSON
import PikoReactor
import PikoWire

enum TenantTokenCommands {
    private static let tenant = [ArgumentSpec(name: "NAME", help: "The tenant.")]
    private static let gaps = "The list omits self-signed tokens, and others that no node has recorded, for example while it was full."

    static let tokens = ManageCommand.spec(
        "tokens", "List a tenant's tokens.", "Shows each token's holder, expiry and state. \(gaps)", arguments: tenant,
        flags: [
            FlagSpec(name: "search", placeholder: "TEXT", help: "Only those with this text in their ID, holder or endpoints."),
            FlagSpec(name: "state", placeholder: "STATE", help: "Only those in this state: valid, expiring, revoked or key_replaced."),
        ], ExampleSpec("piko tenants tokens acme", "See who has access to a customer:"))

    static let newKeys = ManageCommand.spec(
        "new-keys", "Replace a tenant's secrets after a theft.",
        "Revokes all tokens of its agents and clients, and closes its connections. Its other settings and its enrolled devices stay.",
        arguments: tenant,
        flags: [FlagSpec(name: "yes", placeholder: "BOOL", isTruth: true, help: "Confirm that this revokes its tokens.")],
        ExampleSpec("piko tenants new-keys acme --yes", "If you don't know which token was stolen:"))

    static func list(_ command: ManageCommand, _ path: String) throws(CommandFailure) -> Int32 {
        let status = try command.printList(
            path + "/tokens", columns: ["id", "role", "holder", "endpoints", "made", "expires", "state"],
            listing: Listing(["id", "state", "role", "holder", "expires", "endpoints"]),
            ifEmpty: "No tokens are listed. Make one with: piko tenants token \(VisibleText.escaping(command.name))"
        ) { row(ListedToken($0)) }
        Output.complain(Listing.wrapped(gaps, columns: command.listingColumns) + "\n")
        return status
    }

    private static func row(_ token: ListedToken) -> JSONValue {
        func day(_ time: DateTime) -> String { String(time.text.prefix { $0 != "T" }) }
        return JSONValue(fields: [
            "id": token.id.json,
            "role": token.role.json,
            "holder": token.holder.json,
            "endpoints": (token.endpoints ?? [token.role == .enrolment ? "own" : "all"]).json,
            "made": day(token.created).json,
            "expires": (token.expires.map(day) ?? "never").json,
            "state": state(of: token).json,
        ])
    }

    private static func state(of token: ListedToken) -> String? {
        guard token.state == .expiring, let end = token.expires else { return token.state?.rawValue }
        let days = Int((end.time - UnixTime(nanoseconds: SystemClock.unixNanoseconds)) / Duration.days(1))
        return days > 1 ? "expires in \(days) days" : "expires at \(end.text)"
    }

    static func revoke(_ command: ManageCommand, _ path: String) throws(CommandFailure) -> Int32 {
        var entry = try TokenRevocation.entry(of: command)
        entry.tenant = command.name
        // Devices inherit their enrolment token's ID, but not its subject.
        if let id = entry.id, entry.subject == nil, try isEnrolmentToken(id, command, path) {
            entry.id = nil
            entry.subject = FleetKeys.enrolmentSubjectPrefix + id
            Output.complain("This is an enrolment token. No new device can enrol with it, and enrolled devices stay.\n")
        }
        let answer = try command.client.call(.post, "revocations", entry.json)
        let ended = (RevocationDocument(answer).ended ?? []).map { "Ended the \(VisibleText.escaping($0.phrase))." }
        return command.print(answer, saying: (["Revoked."] + ended).joined(separator: "\n"))
    }

    private static func isEnrolmentToken(_ id: String, _ command: ManageCommand, _ path: String) throws(CommandFailure) -> Bool {
        // Only other nodes may have the tenant's file.
        guard try command.client.find(path + "/tokens?limit=1") != nil else { return false }
        let tokens = try command.client.list(path + "/tokens").map { ListedToken($0) }
        return tokens.contains { $0.id == id && $0.role == .enrolment }
    }

    static func replaceKeys(_ command: ManageCommand, _ path: String) throws(CommandFailure) -> Int32 {
        let name = command.name
        guard try command.value("yes") ?? false else {
            throw CommandFailure("piko: new keys revoke the tokens of all agents and clients of \(name); add --yes to go on")
        }
        return command.print(
            try command.client.call(.post, path + "/new-keys"), saying: "\(name) has new secrets, and its old tokens are revoked.",
            hint: "piko tenants tokens \(name) shows who needs a new one from piko tenants token \(name).")
    }
}
