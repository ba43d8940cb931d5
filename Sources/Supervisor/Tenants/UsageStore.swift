// This node's account of usage: fills it from the node's totals, and stores it in the file `usage-sheets`. See docs/dev/usage.md.

import PikoBase
import PikoFeatureSeam
import PikoMemory
import PikoRecords
import PikoServerSettings
import PikoTelemetry
import PikoText

/// Only a node with a cluster key has one.
final class UsageStore {
    private(set) var account: UsageAccount
    private(set) var owners: UsageOwners
    /// Whether the other nodes lack something that this one has counted.
    var hasNews = false
    private let totals: UsageFile
    private let file: StateFile
    private let nodeID: String
    private var saved: UsageAccount?
    private var nextIdleSave = Instant(nanoseconds: 0)
    /// The account that the file had when this program first read it.
    private var found: UsageAccount?

    /// `run` stays the same through upgrades.
    init(_ parts: NodeParts, totals: UsageFile, run: UInt64, owners: UsageOwners) {
        account = UsageAccount(run: run)
        self.owners = owners
        self.totals = totals
        nodeID = parts.records.nodeID
        file = StateFile(StateFormat(name: "usage-sheets", failure: StateFormat.usage.failure), in: parts.state)
        file.merge = { [unowned self] bytes in
            guard let stored = UsageAccount.read(bytes) else { return .incomplete("the cluster's usage totals can't be read") }
            found = found ?? stored
            account.merge(stored)
            return .merged
        }
        file.contents = { [unowned self] in
            count()
            saved = account
            return account.bytes
        }
        file.refresh()
        begin()
        totals.added = { [unowned self] in take($0) }
        totals.wasReset = { [unowned self] in account.reset($0) }
    }

    private func begin() {
        let current = UsageRows(totals.memory.totals)
        let lastRun = totals.source?.run
        if let found, lastRun == nil || lastRun == found.run {
            account.follow(found, totals: current, owner: formerID)
        } else if lastRun != nil {
            // The two files are of different runs, so only the other nodes know what is in a shard.
            account.skip(current)
        } else if let source = totals.source {
            take(source)
        }
        hasNews = !current.isEmpty
        if found == nil, lastRun == nil { importClosedTotals() }
        count()
        // The disk must have an import before `usage.json` says that it is done.
        if lastRun == nil, hasNews { file.saveNow() } else { file.save() }
    }

    /// Stored totals may be those of a tenant that lost its name while the node was down.
    private func formerID(_ name: String) -> String { totals.owners[name].map { "\(name)/\($0)" } ?? owners.id(name) }

    /// Totals from before the shards become a shard that is named after their node. A second import then changes nothing.
    private func take(_ source: UsageFile.Source) {
        let rows = UsageRows(source.totals)
        account.skip(rows)
        guard source.run == nil, found == nil else { return }
        var imported = UsageAccount(run: FNV.hash64(Array((source.node ?? nodeID).utf8)))
        if imported.count(rows, owner: formerID) { hasNews = true }
        account.merge(imported)
    }

    /// The same for the tenants that ended before the node had a cluster key.
    private func importClosedTotals() {
        var imported = UsageAccount(run: FNV.hash64(Array("\(totals.source?.node ?? nodeID) closed".utf8)))
        if imported.count(UsageRows(totals.memory.closed.totals), owner: { $0 }) { hasNews = true }
        account.merge(imported)
    }

    func count() {
        if account.count(UsageRows(totals.memory.totals), owner: owners.id) { hasNews = true }
        totals.run = account.run
    }

    /// What was counted so far belongs to the names' previous owners.
    func change(_ new: UsageOwners) {
        if new.reassignsName(of: owners) { count() }
        owners = new
    }

    func merge(_ shards: [UsageShard]) { for shard in shards { account.ledger.merge(shard) } }

    func fold(_ names: Set<UInt64>) {
        let before = account.ledger.names
        account.ledger.fold(names.subtracting([account.run]))
        if account.ledger.names != before { hasNews = true }
    }

    /// Writes only if something has changed.
    func save() { if account != saved { file.save() } }

    /// The same, but tunnel time alone may wait.
    func saveIfDue(now: Instant) {
        guard account != saved else { return }
        guard now >= nextIdleSave || account.withoutTunnelTime != saved?.withoutTunnelTime else { return }
        nextIdleSave = now + UsageFile.idleSaveInterval
        file.save()
    }

    func save(then done: @escaping () -> Void) { file.save { _ in done() } }
}

/// Says under which ID the shards count each name: `NAME/OWNER`, or `NAME/` for a tenant from a file.
struct UsageOwners {
    private var owners: [String: String] = [:]

    /// A removed tenant's totals stay under its name until another tenant takes it.
    init(_ tenants: [TenantConfig], _ records: RecordMap, after earlier: UsageOwners?) {
        for record in records.records(of: .tenant).filter(\.isEnded).sorted(by: { $0.stamp < $1.stamp }) {
            owners[String(decoding: record.tombstone ?? [], as: UTF8.self)] = record.key.name
        }
        // A removed file leaves no tombstone.
        for (name, owner) in earlier?.owners ?? [:] where owner.isEmpty || owner.hasPrefix(RecordMap.fileIDPrefix) { owners[name] = owner }
        for tenant in tenants { owners[tenant.id] = records.id(of: tenant) }
    }

    func id(_ name: String) -> String { "\(name)/\(owners[name] ?? "")" }

    /// The row's name in the export.
    func name(_ id: String) -> String {
        let name = String(id.prefix { $0 != "/" })
        return self.id(name) == id ? name : ClosedUsage.rowName(of: id)
    }

    func reassignsName(of earlier: UsageOwners) -> Bool { earlier.owners.contains { owners[$0.key] != $0.value } }
}

extension UsageRows {
    init(_ totals: [TenantUsage]) { self.init(totals.map { ($0.tenant, UsageRow($0)) }) { $1 } }
}

extension UsageRow {
    init(_ usage: TenantUsage) {
        self.init()
        self[.requests] = usage.requests
        self[.errors] = usage[.status5xx]
        self[.refused] = usage[.refusedByQuota]
        self[.connections] = usage[.connections]
        self[.bytesIn] = usage[.bytesIn]
        self[.bytesOut] = usage[.bytesOut]
        self[.tunnelMilliseconds] = usage[.tunnelMilliseconds]
        self[.noAgent] = usage[.noAgent]
    }
}
