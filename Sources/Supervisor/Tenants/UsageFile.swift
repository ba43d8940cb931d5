// Keeps this node's own totals over a restart, in `usage.json`. Metrics show them, and a server without a cluster key has no others.

import PikoBase
import PikoControl
import PikoFeatureSeam
import PikoJSON
import PikoMemory
import PikoReactor
import PikoTelemetry

/// Decides whether a file's totals are added to those in memory. Nothing may be counted twice.
final class UsageFile {
    /// Totals that came from a file.
    struct Source {
        fileprivate(set) var totals: [TenantUsage]
        /// The run that was entering them into its shard. Nil if they may be in no shard.
        let run: UInt64?
        /// The node that counted them, if they come from a backup.
        let node: String?

        fileprivate init(_ totals: [TenantUsage], _ json: JSONValue) {
            self.totals = totals
            run = UInt64(json.text("run"))
            node = json["node"]?.string
        }
    }

    /// The first file that this program has read.
    private(set) var source: Source?
    var added: (Source) -> Void = { _ in }
    var wasReset: (_ tenant: String) -> Void = { _ in }
    var run: UInt64? { didSet { if run != oldValue { file.save() } } }
    /// Whose totals each name has: a stored tenant's ID, or "" for a tenant from a file. A stored file may lack it.
    var owners: [String: String] = [:] { didSet { hasNewOwners = true } }
    private var hasNewOwners = false
    let memory: UsageMemory
    private let file: StateFile
    private let folder: StateFolder
    /// Marks the files that this process writes, and tells which of two writers began first.
    private let started: UInt64 = SystemClock.unixNanoseconds
    private var writer: JSONValue { .string(String(started)) }
    /// The stored totals that were added first, until a later state of them is found.
    private var base: (folder: String, totals: [TenantUsage])?
    /// The totals of the last save.
    private var saved: [TenantUsage]?
    private var savedAt = Instant(nanoseconds: 0)
    /// Whether the memory may include the totals of a file.
    private var hasStoredTotals: Bool

    /// Tunnel time grows on an idle server too, so alone it is saved only this often.
    static let idleSaveInterval = Duration.seconds(600)

    /// `isInherited`: the program before an upgrade had a state folder.
    init(_ memory: UsageMemory, in folder: StateFolder, isInherited: Bool) {
        self.memory = memory
        self.folder = folder
        hasStoredTotals = isInherited
        file = StateFile(.usage, in: folder)
        file.merge = { [unowned self] in merge($0) }
        file.contents = { [unowned self] in
            let totals = memory.totals
            let retired: JSONValue? = memory.retired.isEmpty ? nil : TenantUsage.file(Array(memory.retired.values))
            let closed = memory.closed.totals
            let owned = totals.compactMap { usage in owners[usage.tenant].map { JSONMember(usage.tenant, .string($0)) } }
            return TenantUsage.file(totals).updating(fields: [
                "writer": totals.isEmpty ? nil : writer, "retired": retired, "run": run.map { .string(String($0)) },
                "owners": owned.isEmpty ? nil : .object(owned), "closed": closed.isEmpty ? nil : TenantUsage.file(closed),
            ]).documentBytes
        }
        file.refresh()
    }

    /// Saves the totals if they have changed. `tenants`: those in effect.
    func update(tenants: @autoclosure () -> [String]) {
        if memory.makeRoom(keeping: tenants()) { file.save() }
        let hasNews = hasNewOwners || memory.totals.map(Self.withoutTunnelTime) != saved?.map(Self.withoutTunnelTime)
        if hasNews || folder.loop.now >= savedAt + Self.idleSaveInterval { update() }
    }

    private static func withoutTunnelTime(_ usage: TenantUsage) -> TenantUsage {
        var usage = usage
        usage.values[TrafficColumn.tunnelMilliseconds.rawValue] = 0
        return usage
    }

    func update() {
        let totals = memory.totals
        guard exchange(&hasNewOwners, with: false) || totals != saved else { return }
        saved = totals
        savedAt = folder.loop.now
        file.save()
    }

    /// Another tenant has got the name. `owner`: the ID of the one that had it.
    func close(_ tenant: String, of owner: String?) {
        if let usage = memory.totals.first(where: { $0.tenant == tenant }) { memory.closed.close(usage, owner: owner) }
        memory.reset(tenant)
        source?.totals.removeAll { $0.tenant == tenant }
        wasReset(tenant)
        update()
    }

    private func merge(_ bytes: [UInt8]) -> StateFile.Finding {
        guard let json = try? JSONValue.parse(bytes.span, bytesMax: bytes.count), let stored = TenantUsage.read(file: json) else {
            return .incomplete("usage totals can't be read; counting goes on without them")
        }
        if source == nil { source = Source(stored, json) }
        for owner in json["owners"]?.allMembers ?? [] where owners[owner.name] == nil { owners[owner.name] = owner.value.string }
        memory.closed.merge(stored: TenantUsage.read(file: json["closed"] ?? .null) ?? [])
        if stored.isEmpty || json["writer"] == writer { return .merged }
        if !hasStoredTotals {
            hasStoredTotals = true
            base = (folder: folder.path(), totals: stored)
            memory.add(stored)
            added(Source(stored, json))
            return .merged
        }
        // A volume that is late again includes the totals that an earlier run left below its mount point.
        let otherStart: UInt64 = UInt64(json["writer"]?.string ?? "") ?? 0
        if let first = base, first.folder == folder.path(), otherStart < started, let rest = Self.growth(from: first.totals, to: stored) {
            base = nil
            memory.add(rest)
            added(Source(rest, json))
            return .merged
        }
        // Right after an upgrade, the file is an earlier state of the memory. An upgrade hands over only the shared part.
        if saved == nil, base == nil, memory.retired.isEmpty {
            for usage in TenantUsage.read(file: json["retired"] ?? .null) ?? [] { memory.retire(usage) }
        }
        let isEarlier: Bool = saved == nil && Self.growth(from: stored, to: memory.totals) != nil
        return isEarlier ? .merged : .incomplete("replacing the usage totals in the new state folder")
    }

    /// What was counted between two states. Nil if any total has fallen.
    private static func growth(from earlier: [TenantUsage], to later: [TenantUsage]) -> [TenantUsage]? {
        var rest: [String: TenantUsage] = [:]
        for one in later { rest[one.tenant] = one }
        for one in earlier {
            guard var left = rest[one.tenant] else { return nil }
            for (index, value) in zip(left.values.indices, one.values) {
                guard left.values[index] >= value else { return nil }
                left.values[index] -= value
            }
            rest[one.tenant] = left
        }
        return Array(rest.values)
    }
}
