// The node that stores the tenants of `piko tenants import`.

import PikoDocuments
import PikoHelpers
import PikoJSON
import PikoOwners
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoText
import PikoWire

/// A node of the previous release lacks the commands for an import. It adopts a tenant from a PUT with the file's keys.
struct TenantImportTarget {
    /// Where the node's settings and files are.
    let node: JSONValue
    let user: ServerUser
    let isPreviousRelease: Bool
    private let client: APIClient
    private let socket: ServerConfig
    /// Only for the previous release: the names of its stored and of its removed tenants.
    private var recorded: Set<String> = []
    private var removed: Set<String> = []

    init(_ client: APIClient, socket: ServerConfig) throws(CommandFailure) {
        self.client = client
        self.socket = socket
        let own = try? ControlCommand.reply("tenant-files", socket, within: ControlCommand.changeTimeMax)
        isPreviousRelease = own == nil
        let reply: (answer: JSONValue, peer: ServerUser?)
        if let own { reply = own } else { reply = try ControlCommand.reply("backup", socket, within: ControlCommand.changeTimeMax) }
        guard let peer = reply.peer else { throw CommandFailure("piko: cannot find out which user runs the server; try again") }
        node = reply.answer
        user = peer
        if node.text("domain").isEmpty { throw CommandFailure("piko: \(TenantFile.importNeedsDomain)") }
        if isPreviousRelease { try readRecords() }
    }

    private mutating func readRecords() throws(CommandFailure) {
        recorded = Set(try client.list("tenants").filter { !TenantSummary($0).isReadOnly }.map { $0.text("name") })
        let path = "\(node.text("state_dir"))/\(RecordFile.name)"
        if FileAccess.isMissing(path) { return }
        do {
            let bytes = try user.acting { try FileContents.readFile(path, bytesMax: BackupArchive.bytesMax) }
            let tenants = try RecordFile(reading: bytes, kinds: [StoredOwners.tenantKind]).map.records(of: StoredOwners.tenantKind)
            removed = Set(tenants.compactMap(\.tombstone).map { String(decoding: $0, as: UTF8.self) })
        } catch {
            throw CommandFailure("piko: cannot find out which tenants were removed: \(error)")
        }
    }

    func store(_ tenant: TenantConfig, isDryRun: Bool) throws(CommandFailure) -> TenantImportAnswer {
        if isPreviousRelease { try requireFile(of: tenant.id) }
        do throws(CommandFailure) {
            if isPreviousRelease { return try adopt(tenant, isDryRun: isDryRun) }
            let request = JSONValue(fields: [
                "name": .string(tenant.id), "settings": TenantKeys.settings(of: tenant), "suspended": .bool(tenant.isSuspended),
                "dry_run": .bool(isDryRun),
            ])
            let answer = try ControlCommand.answer("import-tenant", socket, request.allMembers, within: ControlCommand.changeTimeMax)
            return TenantImportAnswer(answer)
        } catch {
            var text = "\(error.message)\npiko: cannot import the tenant \(tenant.id); "
            text += isDryRun ? "nothing has changed" : "run this command again for the rest"
            if isPreviousRelease { text += ". If only the running version refuses it, restart one node, and import there" }
            throw CommandFailure(text)
        }
    }

    /// Without its file, the tenant would get a new ID, and lose its devices. After a restart, it would count as removed.
    private func requireFile(of name: String) throws(CommandFailure) {
        if recorded.contains(name) || removed.contains(name) { return }
        guard try client.find("tenants/" + PercentText.encode(name)) == nil else { return }
        throw CommandFailure(
            "piko: the running server has no file of \(name); name that file in its settings again, reload, and repeat the import")
    }

    private func adopt(_ tenant: TenantConfig, isDryRun: Bool) throws(CommandFailure) -> TenantImportAnswer {
        let path = "tenants/" + PercentText.encode(tenant.id)
        let settings = TenantKeys.settings(of: tenant).updating(fields: ["suspended": .bool(tenant.isSuspended)])
        var answer = TenantImportAnswer()
        answer.isSuspended = tenant.isSuspended
        if recorded.contains(tenant.id) {
            let forecast = try? client.call(.put, path + "/dry-run", settings)
            answer.outcome = forecast.flatMap { Receipt($0).isChanged } == false ? .same : .differs
        } else if removed.contains(tenant.id) {
            answer.outcome = .removed
        } else {
            answer.receipt.nodes = Receipt(try client.call(.put, isDryRun ? path + "/dry-run" : path, settings)).nodes
        }
        return answer
    }
}
