// `piko token revoke`. It changes the cluster's records, so it uses the API.

import PikoConfig
import PikoDocuments
import PikoHelpers
import PikoWire

enum TokenRevocation {
    private static let tenantFlag = FlagSpec(name: "tenant-id", placeholder: "TENANT", help: "Only this tenant's tokens.")
    private static let undoFlag = FlagSpec(
        name: "undo", placeholder: "BOOL", isTruth: true,
        help: "Withdraw a line from the list of revoked tokens of a node that is gone. Run it on another node.")

    static let command = ManageCommand.spec(
        "revoke", "Revoke a token permanently.",
        "Closes the token's connections at all nodes. Without --tenant-id, it applies to your own tokens and to those of all tenants.",
        flags: [
            FlagSpec(name: "jti", placeholder: "TEXT", help: "The token with this ID, as piko token inspect shows it."),
            FlagSpec(name: "sub", placeholder: "TEXT", help: "All tokens of this holder, also future ones."),
        ], needsFlag: true, otherFlags: [tenantFlag, undoFlag], ExampleSpec("piko token revoke --jti 7d1f0c", "Revoke a stolen token:"))

    static func run(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        try command.refuseEmpty(tenantFlag.name)
        var entry = try Self.entry(of: command)
        entry.tenant = try command.value(tenantFlag.name) ?? RevocationRequest.allTenants
        if try command.value(undoFlag.name) ?? false {
            return command.print(try command.client.call(.post, "revocations/undo", entry.json), saying: "Withdrew the line.")
        }
        return command.print(try command.client.call(.post, "revocations", entry.json), saying: "Revoked.")
    }

    /// The entry that `--jti` or `--sub` names. After a slip, the command must not report success while the token still works.
    static func entry(of command: ManageCommand) throws(CommandFailure) -> RevocationRequest {
        for name in ["jti", "sub", tenantFlag.name] {
            let values = command.invocation.flags.filter { $0.name == name }.map(\.value)
            if Set(values).count > 1 { throw CommandFailure("piko: --\(name): takes one value; run the command once for each") }
            if values.contains(where: isWholeToken) {
                throw CommandFailure("piko: --\(name): is a whole token; piko token inspect shows its jti and sub")
            }
        }
        var entry = RevocationRequest()
        entry.id = try command.value("jti")
        entry.subject = try command.value("sub")
        return entry
    }

    /// A JWT has three parts, and the first is a JSON object in base64.
    private static func isWholeToken(_ text: String) -> Bool { text.hasPrefix("eyJ") && text.split(separator: ".").count >= 3 }
}
