// Watches `upstream.tenants_dir` and the tenants' records, and applies changes to the running workers. With a domain,
// only a start reads the folder, and its tenants wait for `piko tenants import`.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoFeatureSeam
import PikoGossip
internal import PikoMigrations
import PikoOwners
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// The tenants that have files or records of their own.
final class TenantStore: NodeFeature {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let keySets: KeySets
    private let configurator: WorkerConfigurator
    private var folder = TenantFolder() { didSet { isReadingOutdated = true } }
    private let reader: DiskQueue
    /// Whether `folder` has changed since the thread got its copy.
    private var isReadingOutdated = false
    /// The path that `folder` was read from. It is not the configured one right after an upgrade or a failed reload.
    private var readPath = ""
    /// The key sets that were read with the folder's changes.
    private var keySetFiles = FileSnapshot()
    /// The owners of names as the state folder had them.
    private var storedNames: [UInt8]?
    var claims: () -> [Claim] = { [] }
    private let record: StateFile
    /// Whether the folder has changes that the workers don't have yet.
    private var hasChanges = false
    private(set) var stored: TenantRecords
    /// The same for the records. They can change during a reload.
    private var hasRecordChanges = false
    private var rejectedSince: UInt64 = 0
    /// Whether the running configuration has the result of the last look at the records, so that only changes need another.
    private var isInStep = false
    /// Gets the name of each tenant that has been removed, and when another one got the name, in seconds since 1970.
    var tenantEnded: (String, _ succeeded: UInt64?) -> Void = { _, _ in }
    /// The key that names tenants in files although the node has a domain.
    private(set) var unmovedKey: String?
    var unmovedKeyChanged: () -> Void = {}
    /// The same in the settings of the reload that is under way.
    private var nextUnmovedKey: String?
    private lazy var repairer = CallbackTimer(parts.loop) { [unowned self] in repair() }
    /// The IDs that have arrived since the start, and were never in effect.
    private var newIDs: Set<String> = []
    private let started = StateFolder.now
    private var blockedSince: [String: UInt64] = [:]
    private let usage: UsageFile
    private var reportedProblems: [TenantFolder.Problem] = []
    private(set) var isUpdating = false
    private var postponed: [() -> Void] = []
    private lazy var continuation = CallbackTimer(parts.loop) { [unowned self] in applyChanges() }

    init(_ parts: NodeParts, lifecycle: Lifecycle, keySets: KeySets, configurator: WorkerConfigurator, usage: UsageFile) {
        self.usage = usage
        stored = TenantRecords(parts.records.map)
        self.parts = parts
        self.lifecycle = lifecycle
        self.keySets = keySets
        self.configurator = configurator
        reader = DiskQueue(parts.disk)
        storedNames = StateFile.peek(.tenantNames, lifecycle.setup.config)
        record = StateFile(.tenantNames, in: parts.state)
        record.contents = { [unowned self] in folder.record }
        record.merge = { [unowned self] stored in
            storedNames = stored
            let before: [UInt8]? = folder.record
            if FormsOf0_3_0.namesNoTenant(stored), before?.isEmpty != false { return .blank }
            defer { if folder.record != before { hasChanges = true } }
            return folder.merge(record: stored) ? .merged : .incomplete("parts of the record of tenants' domains can't be used")
        }
    }

    /// Which file owns each name, as a `TenantFileLedger` records it.
    var recordedNames: [UInt8]? { folder.record ?? storedNames }

    /// Takes the folder as it was read when the node started, and adds the records before any worker runs.
    func adopt(_ folder: TenantFolder) {
        self.folder = folder
        readPath = lifecycle.setup.config.upstream.tenantsFolder
        stored.reserved = folder.reserved
        record.keep(folder.record, waits: true)
        unmovedKey = lifecycle.setup.config.unmovedTenantsKey
        let next = GenerationSetup(stored.adding(to: lifecycle.setup.config), after: lifecycle.setup) { _ in true }
        lifecycle.setups[lifecycle.machine.currentGeneration] = next.with(credentials: lifecycle.setup.credentials)
        isInStep = true
    }

    func start() {
        configurationChanged()
        repairer.schedule(after: Self.repairDelay)
    }

    func stop() { repairer.cancel() }

    func recordsChanged(_ keys: [RecordKey]) {
        if keys.contains(where: { $0.kind == .tenantFileID }) { configurationChanged() }
        let successors = keys.filter { $0.kind == .formerTenant }.flatMap { stored.named($0.name) }
        let keys = keys.filter { TenantRecords.kinds.contains($0.kind) } + successors.map(\.key)
        if keys.isEmpty { return }
        let before = Set(keys.map(FieldRecords.id)).map { (id: $0, name: stored[$0]?.name) }
        stored.follow(keys, in: parts.records.map)
        for (id, name) in before {
            if stored[id] == nil { newIDs.remove(id) } else if name == nil { newIDs.insert(id) }
            guard let name, stored[id] == nil, lifecycle.setup.config.upstream.tenants.contains(where: { $0.ownerID == id }) else {
                continue
            }
            tenantEnded(name, stored.named(name).first?.created)
        }
        hasRecordChanges = true
        continuation.schedule(after: .zero)
        if !repairer.isScheduled { repairer.schedule(after: Self.repairDelay) }
    }

    private static let repairDelay = Duration.milliseconds(200)

    private func repair() {
        if parts.records.progress != .catchingUp, !lifecycle.isFrozen {
            guard let changes = stored.nextRepair(parts.records.map) else { return }
            parts.records.write(changes, isBestEffort: true)
        }
        repairer.schedule(after: Self.repairDelay)
    }

    /// The tenants that the current records lead to, also if the workers don't have them yet.
    var intended: TenantSet {
        var records = stored
        return resolve(&records)
    }

    /// The tenants that a reload to these settings would have, if no tenant's file changes.
    func intended(after settings: ServerConfig) -> TenantSet {
        let current = intended
        var withFiles = settings
        withFiles.upstream.tenants += current.config.upstream.tenants.prefix { $0.source == .file }.filter(\.isFromFile)
        if stored.problems.isEmpty, let whole = current.carryingStoredTenants(to: withFiles) {
            return TenantSet(whole, owners: current.owners)
        }
        var records = stored
        return TenantSet(records.adding(to: withFiles))
    }

    private func resolve(_ records: inout TenantRecords) -> TenantSet {
        let setup = lifecycle.setup
        return isInStep ? records.updating(TenantSet(setup.config, owners: setup.owners)) : TenantSet(records.adding(to: setup.config))
    }

    /// A tenant that has a removed tenant's name starts without its totals.
    func configurationChanged() {
        for tenant in lifecycle.setup.config.upstream.tenants {
            let hasArrived = newIDs.remove(tenant.ownerID) != nil && !tenant.isAdopted
            let former = usage.owners[tenant.id]
            let id = parts.records.map.id(of: tenant)
            if former == id { continue }
            // A file that hides a stored tenant must not erase its bill. The totals stay with whichever of the two remains.
            if tenant.source == .file, !stored.named(tenant.id).isEmpty {
                usage.owners[tenant.id] = nil
                continue
            }
            usage.owners[tenant.id] = id
            if former != nil || hasArrived && mayFollowAnother(tenant) { usage.close(tenant.id, of: former) }
        }
    }

    /// For totals whose owner is unknown. An older tenant may come from a late volume, together with its own totals.
    private func mayFollowAnother(_ tenant: TenantConfig) -> Bool {
        let isYoung = stored[tenant.ownerID].map { $0.created >= started } ?? false
        return isYoung || stored.hasEnded(tenant.id)
    }

    var problems: [Problem] {
        blockedSince = Dictionary(uniqueKeysWithValues: stored.problems.keys.map { ($0, blockedSince[$0] ?? StateFolder.now) })
        let rejected = reportedProblems.prefix(Self.namesLoggedMax).map {
            Problem(.configuration, .warning, since: rejectedSince, "a change to the tenants' files is not in effect: \($0.text)")
        }
        let blocked: [Problem] = stored.problems.sorted { $0.key < $1.key }.prefix(Self.namesLoggedMax).compactMap { id, text in
            guard let name = stored[id]?.name, let since = blockedSince[id] else { return nil }
            return Problem(.configuration, .warning, since: since, "the stored tenant \(name) is blocked: \(text)")
        }
        return rejected + blocked
    }

    var rollbackObstacles: [RollbackObstacle] {
        stored.withUnusualKeys.prefix(1).map { name in
            RollbackObstacle(
                fault: "would block the tenant \(name), which has a short secret, a private key set or no key for its clients",
                cure: "give it other keys with piko tenants put")
        }
    }

    /// The suspended tenant that a node with a domain has from a file.
    func held(named name: String) -> TenantConfig? {
        guard unmovedKey != nil else { return nil }
        return lifecycle.setup.config.upstream.tenants.prefix { $0.source == .file }.first { $0.id == name }
    }

    /// With a domain, blocked tenants keep their hosts and ports.
    var blockedOwners: OwnerIndex {
        var index = OwnerIndex()
        if lifecycle.setup.config.server.domain.isEmpty { return index }
        for tenant in stored.blocked { index.insert(Owner(tenant)) }
        return index
    }

    func hasRejectedFile(of tenant: String) -> Bool { reportedProblems.contains { $0.tenant == tenant } }

    /// Calls `body` when this node's workers have the current records. It does not wait for a reload or an upgrade.
    func whenApplied(_ body: @escaping () -> Void) {
        let step = { [unowned self] in
            if hasRecordChanges { applyChanges() }
            if isUpdating { afterUpdate(body) } else { body() }
        }
        if isUpdating { afterUpdate(step) } else { step() }
    }

    /// Postpones a reload or upgrade until the running update ends.
    func afterUpdate(_ body: @escaping () -> Void) { postponed.append(body) }

    /// A reload has applied the folder's current contents.
    func reloaded() {
        // The reload has read all files that are still in use.
        reader.abandonRead()
        hasChanges = false
        reportProblems()
        record.keep(folder.record)
        if exchange(&unmovedKey, with: nextUnmovedKey) != nextUnmovedKey { unmovedKeyChanged() }
    }

    /// The invocation's configuration with the tenants of its folder and of the records. `followsCluster`: see `Reloader.reload`.
    func readConfigWithTenants(followsCluster: Bool = false) throws(ConfigError) -> ServerConfig {
        let config = try parts.readConfig()
        if !followsCluster { try config.refuseUnmovedTenants() }
        nextUnmovedKey = config.unmovedTenantsKey
        // After an upgrade this program hasn't read the folder yet.
        folder.remember(lifecycle.setup.config.upstream.tenants.filter { $0.source == .file }, besides: config)
        refreshFolder(config)
        let withFiles = addingFiles(to: config)
        if isInStep, !hasRecordChanges, stored.problems.isEmpty, let whole = intended.carryingStoredTenants(to: withFiles) { return whole }
        // If the reload fails, the records are judged again by the running configuration.
        hasRecordChanges = true
        isInStep = false
        return stored.adding(to: withFiles)
    }

    private func addingFiles(to config: ServerConfig, current: (() -> StoredOwners)? = nil) -> ServerConfig {
        let whole = folder.adding(to: config, current: current)
        stored.reserved = folder.reserved
        return whole
    }

    private var environment: [String: String]? { parts.invocation.expandsEnvironment ? ProgramEnvironment.variables : nil }

    /// Reads changed files of tenants, while the loop waits.
    private func refreshFolder(_ config: ServerConfig) {
        readPath = config.upstream.tenantsFolder
        keySetFiles = FileSnapshot()
        if folder.refresh(config.upstream.tenantsFolder, environment: environment, config) { hasChanges = true }
    }

    /// A reload may have read another folder than that of the running configuration.
    private var mayReadFolder: Bool { (lifecycle.change.isNone || isUpdating) && !lifecycle.isFrozen }

    /// Has a thread look at the folder, and applies what has changed. Runs every few seconds.
    func refresh() {
        let config = lifecycle.setup.config
        let path = config.upstream.tenantsFolder
        guard mayReadFolder, reader.isIdle else { return }
        guard !path.isEmpty, config.server.domain.isEmpty else { return applyChanges() }
        isReadingOutdated = false
        reader.read(from: path) { [folder, environment] progress -> (folder: TenantFolder, hasChanged: Bool, keySets: FileSnapshot) in
            var fresh = folder
            let hasChanged = fresh.refresh(path, environment: environment, config, progress)
            let keySets = FileSnapshot(reading: hasChanged ? fresh.keySetPaths : [], bytesMax: KeyDocument.bytesMax, progress)
            return (fresh, hasChanged, keySets)
        } then: { [unowned self] found in
            guard !isReadingOutdated, mayReadFolder else { return refresh() }
            // Files that changed together take effect together: a domain may have moved from one to another.
            folder = found.folder
            readPath = path
            if found.hasChanged {
                hasChanges = true
                keySetFiles = found.keySets
            }
            if isUpdating { afterUpdate { [unowned self] in continuation.schedule(after: .zero) } } else { applyChanges() }
        }
    }

    private func applyChanges() {
        let mayApply = hasRecordChanges ? lifecycle.machine.mayChangeTenants : lifecycle.machine.mayReload
        guard lifecycle.change.isNone, mayApply, !lifecycle.isFrozen else {
            if hasRecordChanges, !lifecycle.isFrozen { continuation.schedule(after: .milliseconds(20)) }
            return
        }
        defer { record.keep(folder.record) }
        let running = lifecycle.setup.config
        if readPath != running.upstream.tenantsFolder { refreshFolder(running) }
        let files = exchange(&keySetFiles, with: FileSnapshot())
        guard hasChanges || hasRecordChanges else { return }
        let whole: TenantSet
        if hasChanges {
            var base = lifecycle.setup.config
            base.upstream.tenants.removeAll { $0.isFromFile || $0.source == .record }
            let withFiles = addingFiles(to: base) { [self] in StoredOwners(parts.records.map, claims: claims(), now: StateFolder.now) }
            whole = TenantSet(stored.adding(to: withFiles))
        } else {
            whole = resolve(&stored)
        }
        hasRecordChanges = false
        hasChanges = false
        let new = whole.config
        reportProblems()
        guard new.upstream.tenants != lifecycle.setup.config.upstream.tenants else {
            isInStep = true
            return
        }
        isInStep = false
        isUpdating = true
        lifecycle.change = .preparing
        keySets.want(lifecycle.setup.config, new)
        keySets.whenTried { [unowned self] in
            guard lifecycle.machine.mayChangeTenants, !lifecycle.isFrozen else { return endUpdate() }
            let next = GenerationSetup(new, after: lifecycle.setup, keySets: files) { _ in true }
                .with(credentials: lifecycle.setup.credentials)
            next.owners = whole.owners
            isInStep = true
            apply(next)
        }
    }

    private func apply(_ new: GenerationSetup) {
        let changes = TenantChanges(from: lifecycle.setup.config.upstream.tenants, to: new.config.upstream.tenants)
        new.reportRules(after: lifecycle.setup, parts.log)
        let told = configurator.tellWorkers(new) { _ in true }
        lifecycle.change = .adapting(
            Adaptation(parts.loop, waitingFor: told) { [unowned self] _ in
                keySets.want(new.config)
                parts.log.info(.server, "tenants updated") {
                    $0.field("changed", changes.changed.prefix(Self.namesLoggedMax).map(\.id))
                    $0.field("removed", Array(changes.gone.prefix(Self.namesLoggedMax)))
                    $0.field("tenants", new.config.upstream.tenants.count)
                }
                endUpdate()
            })
    }

    private func endUpdate() {
        lifecycle.change = .none
        isUpdating = false
        let waiting = postponed
        postponed = []
        for run in waiting { run() }
    }

    private static let namesLoggedMax = 20

    /// Logs the errors in files of tenants, each once. An error without a tenant concerns the whole folder.
    func reportProblems() {
        let problems = folder.problems
        let reported = Set(reportedProblems)
        for problem in problems where !reported.contains(problem) {
            let text: StaticString =
                problem.tenant.isEmpty
                ? "folder of tenants can't be read; its tenants stay in effect"
                : "tenant's file rejected; its last good version stays in effect"
            parts.log.error(.server, text) {
                if !problem.tenant.isEmpty { $0.field("tenant-id", problem.tenant) }
                $0.field("err", problem.text)
            }
        }
        if reportedProblems.isEmpty { rejectedSince = StateFolder.now }
        reportedProblems = problems
    }
}
