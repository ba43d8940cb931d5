// Keeps the workers up to date about the guards that no configuration of this node has (docs/access.md).

import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoJSON
import PikoNodeState
import PikoOwners
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// Collects the rules of `piko rules`, the losers of concurrent writes, and the applied guards that this node does not use.
final class GuardTable: NodeFeature {
    private(set) var lists: [GuardList] = []
    private var added: [RecordKey: [GuardList]] = [:]
    /// The workers that this program has started. They have `lists`, and understand a difference.
    private var ownWorkers: Set<UInt32> = []
    /// The last shared settings that this version could read.
    private var settings: SettingsRecords?
    private var contests: [String: UInt64] = [:]
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let processes: ProcessTable
    private let shared: SharedSettings
    private let tenants: TenantStore
    private let ledger: ReferenceLedger
    private let readiness: Readiness

    private static let followedKinds = ReferenceLedger.followedKinds.union([.rule, .settings, .settingsField, .tenantField])
    private static let closure = GuardList([.closed], from: .shared)
    private static let lossClosure = GuardList([.closed], from: .lost)
    private static let problemsMax = 20

    init(
        _ parts: NodeParts, lifecycle: Lifecycle, processes: ProcessTable, shared: SharedSettings, tenants: TenantStore,
        ledger: ReferenceLedger, readiness: Readiness
    ) {
        self.readiness = readiness
        self.ledger = ledger
        self.parts = parts
        self.lifecycle = lifecycle
        self.processes = processes
        self.shared = shared
        self.tenants = tenants
        shared.failureChanged = { [unowned self] in update() }
    }

    func start() {
        readRules(parts.records.records(of: .rule).map(\.key))
        readiness.reconsider()
        readiness.closesEndpointsChanged = { [unowned self] in update() }
        update()
        // After an upgrade, a node without a state folder lacks its records for a moment. Its workers keep what they have.
        if parts.records.whyWritesWouldNotLast == nil { send(to: processes.workers) }
    }

    func configurationChanged() { update() }

    func workerJoined(_ process: WorkerProcess) {
        ownWorkers.insert(process.worker)
        if !lists.isEmpty { send(to: [process]) }
    }

    func workerEnded(_ worker: UInt32) { ownWorkers.remove(worker) }

    func recordsChanged(_ keys: [RecordKey]) {
        let kinds = Set(keys.map(\.kind))
        readRules(keys.filter { $0.kind == .rule })
        let mayReopen = lists.contains { $0.source == .former }
        if mayReopen || !kinds.isDisjoint(with: Self.followedKinds) { update() }
    }

    /// The rules of one record. Those that several nodes have added at once all apply.
    static func rules(in record: Record?) -> [AddedRule] {
        (record?.restrictiveValues ?? []).compactMap { $0.map { AddedRule(stored: String(decoding: $0, as: UTF8.self)) } }
    }

    private func readRules(_ keys: [RecordKey]) {
        for key in keys {
            let rules = Self.rules(in: parts.records[key])
            added[key] = rules.isEmpty ? nil : rules.map(\.list)
        }
    }

    /// Nodes compare digests of their rules, so all must use one order.
    private var addedInOrder: [GuardList] { added.keys.sorted().flatMap { added[$0] ?? [] } }

    private var contestedPatterns: [String] { added.filter { _, rules in rules.contains { $0 != rules[0] } }.keys.map(\.name) }

    private func update() {
        settings = shared.recorded ?? settings
        let contested = tenants.stored.contested.sorted().compactMap { tenants.stored[$0] }
        // In this order, a node that does not use the shared list states the same rules to other nodes as one that does.
        var next = (settings.map(unusedGuards) ?? []) + addedInOrder
        next += (settings?.conflictingRules ?? []).map { GuardList($0, from: .concurrent) }
        next += contested.flatMap(\.conflictingRules)
        next += ledger.closed.sorted().map(Self.closing)
        readiness.settings = ServingState.Settings(
            failure: shared.failure, lacksSharedGuard: shared.failure != nil && next.contains(Self.closure), isProxyClosed: isProxyClosed)
        if readiness.state.closesEndpoints { next.insert(Self.lossClosure, at: 0) }
        next.removeAll { !$0.hasEffect }

        var fields = (settings?.document.conflicts ?? [:]).keys.map { "the shared setting \($0)" }
        fields += contested.flatMap { tenant in (tenant.overrides?.conflicts ?? [:]).keys.map { "\($0) of the tenant \(tenant.name)" } }
        fields += contestedPatterns.map { "the rule for \($0)" }
        contests = Dictionary(fields.map { ($0, contests[$0] ?? StateFolder.now) }) { first, _ in first }

        guard next != lists else { return }
        let before = exchange(&lists, with: next)
        send(to: processes.workers.filter { ownWorkers.contains($0.worker) }, after: before)
        send(to: processes.workers.filter { !ownWorkers.contains($0.worker) })
    }

    /// Whether the start has closed the proxy port, and visitors have no other way in.
    private var isProxyClosed: Bool {
        let config = lifecycle.setup.config
        guard config.proxy.auth.isClosed else { return false }
        let hasOpenWay = config.proxy.visitors.isHTTPPublic || config.proxy.passthrough.isEnabled || !config.proxy.ports.isEmpty
        return !hasOpenWay && config.upstream.tenants.isEmpty
    }

    private static func closing(_ owner: OwnerName) -> GuardList {
        let patterns = owner.user.map { [$0, "\($0)-*"] } ?? ["*"]
        let entries = patterns.map { pattern in
            var rule = EndpointRule.closed
            rule.match = pattern
            return rule
        }
        return GuardList(entries, from: .former, tenant: owner.tenant)
    }

    private func unusedGuards(of settings: SettingsRecords) -> [GuardList] {
        let wanted = settings.bundle.values
        if shared.failure != nil {
            let used = (try? SettingValues(appliedIn: parts.state.path())) ?? SettingValues()
            if GuardSettings.closingAllEndpoints.contains(where: { used.under($0).yaml != wanted.under($0).yaml }) {
                return [Self.closure]
            }
        }
        let rules = wanted.rules
        return rules == lifecycle.setup.config.rules.endpoints ? [] : [GuardList(rules, from: .shared)]
    }

    private func send(to workers: [WorkerProcess], after known: [GuardList] = []) {
        if workers.isEmpty { return }
        FeatureUpdate.guards(GuardList.lines(of: lists, after: known)).send(to: workers.map(\.link))
    }

    var problems: [Problem] {
        contests.sorted { $0.key < $1.key }.prefix(Self.problemsMax).map { field, since in
            let text = "several nodes changed \(field) at the same time; the guards of all apply until you set it again (docs/access.md)"
            return Problem(.configuration, .warning, since: since, text)
        }
    }

    var rollbackObstacles: [RollbackObstacle] {
        var config = lifecycle.setup.config
        config.upstream.tenants += tenants.stored.blocked
        var found: [RollbackObstacle] = []
        var keys = PreviousRelease.unreadableKeys(config)
        if let shared = settings.flatMap({ PreviousRelease.cannotRead($0.bundle.values) }), !keys.contains(shared) { keys.append(shared) }
        for key in keys {
            let cure = key == RuleKey.rules ? "write the server's and the tenants' lists as endpoints" : "remove that key"
            found.append(RollbackObstacle(fault: "can't read \(key)", cure: cure))
        }
        let others = lists.filter { $0.source == .rule || $0.source == .concurrent }.flatMap(\.entries)
        if let rule = others.first(where: { PreviousRelease.cannotRead([$0]) != nil }), let key = PreviousRelease.cannotRead([rule]) {
            found.append(RollbackObstacle(fault: "can't read \(key) in the rule for \(rule.match)", cure: "replace or remove that rule"))
        }
        return found
    }

    func objection(toProgram report: JSONValue) -> String? {
        // The next program would serve until it has tried the settings itself.
        guard lists.contains(Self.closure), let failure = shared.failure else { return nil }
        return "cannot use the shared settings: \(failure)"
    }
}
