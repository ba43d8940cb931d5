// Writes the records of `TenantSuccession`, and knows which tenants they close.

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
    private let enrolments: TenantSuccession.Enrolments
    private var succession = TenantSuccession()
    private var memory = FileTenantMemory()
    private let file: StateFile
    private var isRunning = false
    private var closedSince: [String: UInt64] = [:]

    private static let problemsMax = 20

    init(
        _ parts: NodeParts, lifecycle: Lifecycle, table: OwnerTable, owners: OwnerService, tenants: TenantStore, keys: TokenKeyWatcher,
        usedEnrolments: @escaping (String) -> Set<String>
    ) {
        self.tenants = tenants
        self.parts = parts
        self.lifecycle = lifecycle
        self.owners = owners
        enrolments = TenantSuccession.Enrolments(used: usedEnrolments) { id, tenant in
            [tenant, ""].contains { table.book.isRevoked(Revocation(.id, id, tenant: $0)) }
        }
        file = StateFile(.fileTenants, in: parts.state)
        file.contents = { [unowned self] in memory.bytes }
        file.merge = { [unowned self] in memory.merge(stored: $0) ? .merged : .incomplete("the list of tenants from files can't be read") }
        keys.keysChanged = { [unowned self] in if isRunning, !lifecycle.isFrozen { configurationChanged() } }
        tenants.rejectionsChanged = { [unowned self] in endMissingFiles() }
    }

    /// With the reason for each.
    var closed: [String: String] {
        succession.heirs(in: parts.records.map, enrolments).merging(succession.usurpers(of: tenants.stored)) { $1 }
    }

    func start() {
        isRunning = true
        configurationChanged()
    }

    func recordsStateChanged() { endMissingFiles() }

    func configurationChanged() {
        let setup = lifecycle.setup
        let before = exchange(&succession, with: TenantSuccession(setup.config, rotated: setup.tokenKeys.rotatedTenants))
        let changes = succession.changes(since: before, in: parts.records.map, enrolments)
        for change in changes where change.key.kind == .tenantFileID { owners.releaseClaims(ofTenant: change.key.name) }
        if !changes.isEmpty { parts.records.write(changes, isBestEffort: true) }
        file.refresh()
        for (name, entry) in succession.changedFiles(since: before) { remember(entry, as: name) }
        for name in missingFiles where before.hasFile(name) { remember(nil, as: name) }
        endMissingFiles()
    }

    private var missingFiles: [String] { memory.entries.keys.filter { !succession.hasFile($0) } }

    /// Ends the tenants whose files went while the node was stopped, or while it rejected them.
    private func endMissingFiles() {
        guard isRunning, parts.records.progress != .catchingUp, !lifecycle.isFrozen else { return }
        var changes: [RecordChange] = []
        for name in missingFiles {
            // An error without a tenant concerns the whole folder.
            let mayBeMended = [name, ""].contains(where: tenants.hasRejectedFile) && tenants.stored.named(name).isEmpty
            guard !mayBeMended, let entry = memory.entries[name] else { continue }
            let change = succession.removal(of: name, entry, in: parts.records.map, enrolments)
            remember(nil, as: name, isNews: change != nil)
            if let change { changes.append(change) }
        }
        if !changes.isEmpty { parts.records.write(changes, isBestEffort: true) }
    }

    /// A claim has only its tenant's name, so it must end when a file starts or stops hiding a stored tenant.
    /// `isNews`: false if another node has recorded the change, and so has freed the claims.
    private func remember(_ entry: FileTenantMemory.Entry?, as name: String, isNews: Bool = true) {
        let before = exchange(&memory.entries[name], with: entry)
        guard before != entry, let keys = (entry ?? before)?.keys else { return }
        file.save()
        let comesOrGoes = before == nil || entry == nil
        if isNews, comesOrGoes, tenants.stored.hasOther(than: keys, named: name) { owners.releaseClaims(ofTenant: name) }
    }

    var problems: [Problem] {
        let reasons = closed.sorted { $0.key < $1.key }.prefix(Self.problemsMax)
        closedSince = Dictionary(uniqueKeysWithValues: reasons.map { ($0.key, closedSince[$0.key] ?? StateFolder.now) })
        return reasons.map { Problem(.configuration, .warning, since: closedSince[$0] ?? 0, "the tenant \($0) gets no visitors: \($1)") }
    }
}
