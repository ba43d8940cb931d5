// Writes the records of `TenantIdentities`, and knows which owners are closed.

import PikoControl
import PikoFeatureSeam
import PikoFleet
import PikoJSON
import PikoOwners
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// Follows the configuration.
final class FormerTenants: NodeFeature {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let tenants: TenantStore
    private let owners: OwnerService
    private let ledger: ReferenceLedger
    private let enrolments: TenantIdentities.Enrolments
    private var identities = TenantIdentities()
    /// Gets the name of each file that has changed. Nil: other tenants may be blocked or rejected now.
    var filesChanged: (String?) -> Void = { _ in }
    /// Whether another node's file contradicts the tenant. New keys may then be another owner's.
    var isDisputed: (String) -> Bool = { _ in false }
    private(set) var memory = FileTenantMemory()
    private let file: StateFile
    private var isRunning = false
    /// Whether the node knows which files it had before, in this run or the last.
    private var hasSeenFiles = false
    private var closedSince: [OwnerName: UInt64] = [:]

    private static let problemsMax = 20
    private static let inheritanceAdvice =
        "proxy.routes, proxy.ports or endpoints has an entry that was meant for another owner of this name; remove that entry first"

    init(
        _ parts: NodeParts, lifecycle: Lifecycle, table: OwnerTable, owners: OwnerService, tenants: TenantStore, keys: TokenKeyWatcher,
        ledger: ReferenceLedger, usedEnrolments: @escaping (String) -> Set<String>
    ) {
        self.tenants = tenants
        self.parts = parts
        self.lifecycle = lifecycle
        self.owners = owners
        self.ledger = ledger
        let used = { (tenant: String) in usedEnrolments(tenant).union(parts.records.map.list(RecordKey(.tenantEnrolments, tenant))) }
        enrolments = TenantIdentities.Enrolments(used: used) { id, tenant in
            [tenant, ""].contains { table.index.isRevoked(Revocation(.id, id, tenant: $0)) }
        }
        file = StateFile(.fileTenants, in: parts.state)
        file.contents = { [unowned self] in memory.bytes }
        file.merge = { [unowned self] bytes in
            guard memory.merge(stored: bytes) else { return .incomplete("the list of tenants from files can't be read") }
            hasSeenFiles = true
            return .merged
        }
        keys.keysChanged = { [unowned self] in if isRunning, !lifecycle.isFrozen { configurationChanged() } }
        tenants.rejectionsChanged = { [unowned self] in endMissingFiles() }
    }

    /// With the reason for each.
    var closed: [OwnerName: String] {
        let map = parts.records.map
        var reasons = Dictionary(uniqueKeysWithValues: ledger.inheritors.map { ($0, Self.inheritanceAdvice) })
        for found in [
            identities.inheritors(in: map, enrolments), identities.shadowingFiles(of: tenants.stored), identities.outdatedFiles(in: map),
        ] {
            for (name, reason) in found { reasons[.tenant(name)] = reason }
        }
        return reasons
    }

    func start() {
        isRunning = true
        configurationChanged()
        hasSeenFiles = true
    }

    func recordsStateChanged() { endMissingFiles() }

    func configurationChanged() {
        let setup = lifecycle.setup
        let before = exchange(&identities, with: TenantIdentities(setup.config, rotated: setup.tokenKeys.rotatedTenants))
        file.refresh()
        let changedFiles = identities.changedFiles(since: before)
        for (name, entry) in changedFiles { noteIfWritten(entry.keys, of: name) }
        let changes = identities.changes(since: before, in: parts.records.map, enrolments)
        for change in changes where change.key.kind == .tenantFileID { owners.releaseClaims(ofTenant: change.key.name) }
        if !changes.isEmpty { parts.records.write(changes, isBestEffort: true) }
        for (name, entry) in changedFiles { remember(entry, as: name) }
        for name in missingFiles where before.hasFile(name) { remember(nil, as: name) }
        endMissingFiles()
    }

    /// A file that a start merely finds may be an old one.
    private func noteIfWritten(_ keys: String, of name: String) {
        let before = memory.entries[name]?.keys
        guard before.map({ $0 != keys }) ?? hasSeenFiles else { return }
        let changes = TenantKeyHistory(of: name, in: parts.records.map).writing(keys, over: isDisputed(name) ? nil : before)
        if !changes.isEmpty { parts.records.write(changes, isBestEffort: true) }
    }

    func receive(_ request: FeatureRequest, from process: WorkerProcess) {
        guard case .inventory(let updates) = request else { return }
        for case .open(_, _, let facts) in updates where facts["enrolled"] == .bool(true) {
            guard let tenant = facts["tenant"]?.string, identities.beganAsFile(tenant), let id = facts["jti"]?.string else { continue }
            let key = RecordKey(.tenantEnrolments, tenant)
            let known = parts.records.map.list(key)
            let used = TenantIdentities.unrevoked(Set(known + [id]), of: tenant, enrolments)
            if used != known { parts.records.write([.list(key, used)], isBestEffort: true) }
        }
    }

    var missingFiles: [String] { memory.entries.keys.filter { !identities.hasFile($0) } }

    /// Ends the tenants whose files went while the node was stopped, or while it rejected them.
    private func endMissingFiles() {
        filesChanged(nil)
        guard isRunning, parts.records.progress != .catchingUp, !lifecycle.isFrozen else { return }
        var changes: [RecordChange] = []
        for name in missingFiles {
            // An error without a tenant concerns the whole folder.
            let isNameFree = tenants.stored.named(name).isEmpty || tenants.stored.reserved.file(ofTenant: name) != nil
            let mayBeMended = [name, ""].contains(where: tenants.hasRejectedFile) && isNameFree
            guard !mayBeMended, let entry = memory.entries[name] else { continue }
            let change = identities.removal(of: name, entry, in: parts.records.map, enrolments)
            remember(nil, as: name, isNews: change != nil)
            if let change { changes.append(change) }
        }
        if !changes.isEmpty { parts.records.write(changes, isBestEffort: true) }
    }

    /// A claim leads to its tenant's name, so it must end when a file starts or stops hiding a stored tenant.
    /// `isNews`: false if another node has recorded the change, and so has freed the claims.
    private func remember(_ entry: FileTenantMemory.Entry?, as name: String, isNews: Bool = true) {
        let before = exchange(&memory.entries[name], with: entry)
        guard before != entry, let keys = (entry ?? before)?.keys else { return }
        file.save()
        filesChanged(name)
        // An earlier tenant's file is suspended, and has made no claims.
        if TenantKeyHistory(of: name, in: parts.records.map).hasEnded(keys) { return }
        let comesOrGoes = before == nil || entry == nil
        if isNews, comesOrGoes, tenants.stored.hasOther(than: keys, named: name) { owners.releaseClaims(ofTenant: name) }
    }

    var problems: [Problem] {
        let reasons = closed.sorted { $0.key < $1.key }.prefix(Self.problemsMax)
        closedSince = Dictionary(uniqueKeysWithValues: reasons.map { ($0.key, closedSince[$0.key] ?? StateFolder.now) })
        return reasons.map { owner, reason in
            Problem(.configuration, .warning, since: closedSince[owner] ?? 0, "\(owner.phrase) gets no visitors: \(reason)")
        }
    }
}
