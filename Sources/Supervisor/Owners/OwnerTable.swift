// The node's owners in effect. It follows the records and the configuration, and tells the workers what has changed.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoFleet
import PikoJSON
import PikoOwners
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// Joins the `UserIndex` with the configuration's names.
final class OwnerTable: NodeFeature {
    private(set) var index: UserIndex
    /// Gets the users whose records have changed.
    var usersChanged: (Set<UInt64>) -> Void = { _ in }
    /// The tenants that keep their hosts and ports although they are blocked.
    var absent: () -> OwnerIndex = { OwnerIndex() }

    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let processes: ProcessTable
    let revocations: RevocationWatcher
    /// The endpoints that the configuration names.
    private(set) var named: OperatorEndpoints
    /// The users who may have left records.
    private var unswept: Set<UInt64> = []
    private lazy var sweeper = CallbackTimer(parts.loop) { [unowned self] in sweep() }
    private var unchecked: [UInt64] = []
    private lazy var checker = CallbackTimer(parts.loop) { [unowned self] in checkUsers() }
    private lazy var reachTimer: ReachTimer = ReachTimer(parts.loop) { [unowned self] in endReach(of: $0) }
    private let started = StateFolder.now
    /// Each user's update as the workers have it.
    private var lines: [UInt64: String] = [:]
    private(set) var closedToFleets: Set<String> = []
    private var conflicts: [UInt64: Problem] = [:]
    /// Nil after a change. The search covers all tenants.
    private var contestedHosts: [String]?
    /// Nil after a change, until someone asks for the list.
    private var sortedUsers: SortedList<User>?
    private var sortedRevocations: SortedList<Revocation>?

    private static let conflictsListedMax = 32
    /// More would not fit into a control message.
    private static let withheldMax = 16
    private static let checkedMax = 128
    private static let sweptMax = 256
    private static let fleetRecordsMax = 4_096

    init(_ parts: NodeParts, lifecycle: Lifecycle, processes: ProcessTable, revocations: RevocationWatcher) {
        (self.parts, self.lifecycle, self.processes, self.revocations) = (parts, lifecycle, processes, revocations)
        index = UserIndex(parts.records.map)
        named = OperatorEndpoints(lifecycle.setup.config)
    }

    private var config: ServerConfig { lifecycle.setup.config }

    /// Who owns each endpoint, host and port.
    var names: OwnerMap { lifecycle.setup.owners.with(index.held) }

    var userList: SortedList<User> {
        let list = sortedUsers ?? SortedList(index.users.values, key: \.listKey)
        sortedUsers = list
        return list
    }

    var revocationList: SortedList<Revocation> {
        let list = sortedRevocations ?? SortedList(index.revocations) { "\($0.field):\($0.tenant):\($0.value)" }
        sortedRevocations = list
        return list
    }

    func start() {
        revocations.record(index.revocations, isRevoked: index.isRevoked)
        _ = update(index.users.keys)
        closeNamesToFleets()
        for process in processes.workers { workerJoined(process) }
        unswept = index.ended.union(index.users.keys.filter(needsSweep))
        sweeper.schedule(after: .zero)
    }

    func stop() {
        for timer in [sweeper, checker] { timer.cancel() }
        reachTimer.cancel()
    }

    /// Workers close the connections that a user's new line no longer permits.
    private func endReach(of users: [UInt64]) {
        FeatureUpdate.users(update(users)).send(to: processes.workers.map(\.link))
        unswept.formUnion(users)
        sweeper.schedule(after: .zero)
    }

    private func needsSweep(_ id: UInt64) -> Bool { index.mayHaveLeftovers(id) || !index.endedReach(of: id, at: StateFolder.now).isEmpty }

    /// Drops what ended users have left, a few at a time.
    private func sweep() {
        var changes: [RecordChange] = []
        while changes.count < Self.sweptMax, let id = unswept.popFirst() {
            changes += index.leftovers(of: id) + index.endedReach(of: id, at: StateFolder.now)
        }
        if !changes.isEmpty, !lifecycle.isFrozen { parts.records.write(changes, isBestEffort: true) }
        if !unswept.isEmpty { sweeper.schedule(after: .milliseconds(100)) }
    }

    func configurationChanged() {
        send([inviteRule], to: processes.workers)
        contestedHosts = nil
        let before = exchange(&named, with: OperatorEndpoints(config))
        let concerned = Set(before.authServices.keys).union(named.authServices.keys).flatMap { index.users(named: $0) }
        FeatureUpdate.users(update(concerned.map(\.id))).send(to: processes.workers.map(\.link))
        closeNamesToFleets()
        unchecked = Array(index.users.keys)
        if unchecked.count <= Self.checkedMax { checkUsers() } else { checker.schedule(after: .milliseconds(50)) }
    }

    /// Another owner may have a user's name now. The supervisor accepts no client meanwhile, so it pauses often.
    private func checkUsers() {
        for id in unchecked.suffix(Self.checkedMax) { noteConflict(of: id) }
        unchecked.removeLast(min(unchecked.count, Self.checkedMax))
        if !unchecked.isEmpty { checker.schedule(after: .milliseconds(20)) }
    }

    func recordsChanged(_ keys: [RecordKey]) {
        guard keys.contains(where: { OwnerRecords.kinds.contains($0.kind) || $0.kind == .tenant }) else { return }
        let changes = index.follow(keys, in: parts.records.map)
        contestedHosts = nil
        sortedUsers = nil
        sortedRevocations = nil
        // First, so that an ended user is told the reason.
        revocations.record(changes.revocations, isRevoked: index.isRevoked)
        send(changes.endedSessions.map { .sessionsEnded($0.email, until: $0.until) }, to: processes.workers)
        if !changes.users.isEmpty { closeNamesToFleets() }
        FeatureUpdate.users(update(changes.users)).send(to: processes.workers.map(\.link))
        send(changes.fleets.map { .fleet($0, isPresent: index.fleets.contains($0)) }, to: processes.workers)
        unswept.formUnion(changes.users.filter(needsSweep))
        if !unswept.isEmpty, !sweeper.isScheduled { sweeper.schedule(after: .zero) }
        let granted = changes.users.compactMap { index.users[$0] }.flatMap { Owner.exactNames(in: $0.scope) }
        let competitors = Set(granted.flatMap(names.grantees).compactMap(\.user))
        for id in Array(conflicts.keys) + competitors.flatMap({ index.users(named: $0) }).map(\.id) { noteConflict(of: id) }
        usersChanged(changes.users)
    }

    // MARK: Workers

    /// Only a server with a domain has invites.
    private var inviteRule: UserUpdate { .holdsOldInvites(!config.server.domain.isEmpty) }

    /// Returns the lines that workers lack.
    private func update(_ ids: some Sequence<UInt64>) -> [String] {
        let now = StateFolder.now
        return ids.compactMap { id in
            noteConflict(of: id)
            reachTimer.set(index.users[id]?.nextEndOfReach(after: now), of: id)
            guard let user = index.users[id] else { return lines.removeValue(forKey: id).map { _ in UserUpdate.gone(id).text } }
            var access = index.access(of: user, at: now)
            access.withheld = named.authServices[user.name] ?? []
            if access.withheld.count > Self.withheldMax { (access.withheld, access.accountState) = ([], .blocked) }
            let line = UserUpdate.user(access).text
            return lines.updateValue(line, forKey: id) == line ? nil : line
        }
    }

    func workerJoined(_ process: WorkerProcess) {
        send(index.endedSessions.values.map { .sessionsEnded($0.email, until: $0.until) }, to: [process])
        let start = [inviteRule, .begin].map(\.text)
        FeatureUpdate.users(start + lines.values + [UserUpdate.end.text]).send(to: [process.link])
        send(index.fleets.map { .fleet($0, isPresent: true) } + closedToFleets.map { .closedToFleets($0, true) }, to: [process])
    }

    /// Workers enrol devices without asking.
    private func closeNamesToFleets() {
        let before = exchange(&closedToFleets, with: config.fleet.isEnabled ? Inheritance(index, named).closedToFleets : [])
        send(before.symmetricDifference(closedToFleets).map { .closedToFleets($0, closedToFleets.contains($0)) }, to: processes.workers)
    }

    private func send(_ updates: [UserUpdate], to workers: [WorkerProcess]) {
        FeatureUpdate.users(updates.map(\.text)).send(to: workers.map(\.link))
    }

    /// `piko fleet key` needs no server, so a fleet becomes an owner when its first device connects.
    func receive(_ request: FeatureRequest, from process: WorkerProcess) {
        guard case .inventory(let updates) = request, !config.server.domain.isEmpty else { return }
        for case .open(_, let endpoint, let facts) in updates where facts["enrolled"] == .bool(true) && facts["tenant"] == nil {
            guard let word = OwnerName.firstWord(of: endpoint), User.isValid(name: word) else { continue }
            let key = OwnerRecords.fleetKey(word: word, enrolment: facts.text("jti"))
            guard parts.records.value(key) == nil, parts.records.map.count(of: key.kind) < Self.fleetRecordsMax else { continue }
            parts.records.write([.set(key, Array("true".utf8))], isBestEffort: true) { _ in }
        }
    }

    // MARK: Conflicts

    func conflict(of user: User) -> String? { index.conflict(of: user, names, named) }

    private func noteConflict(of id: UInt64) {
        guard let user = index.users[id], let reason = conflict(of: user) else { return conflicts[id] = nil }
        let text = "user \(user.name): \(reason)"
        if conflicts[id]?.text == text { return }
        conflicts[id] = Problem(.configuration, .warning, since: StateFolder.now, text)
        parts.log.error(.server, "a user and another owner have the same name") { $0.field("err", text) }
    }

    var problems: [Problem] {
        let hosts = contestedHosts ?? names.contestedHosts
        contestedHosts = hosts
        let all = conflicts.values.sorted { $0.text < $1.text } + hosts.map { Problem(.configuration, .warning, since: started, $0) }
        return Array(all.prefix(Self.conflictsListedMax))
    }

    /// Throws if a reload would give a user's name to another owner.
    func check(_ new: ServerConfig) throws(ConfigError) {
        if let mistake = OwnerMap.mistakes(of: new, beside: index.held).first { throw ConfigError(mistake) }
    }

    func render(into metrics: inout MetricsWriter) {
        metrics.gauge("piko_users", "Invited users in the cluster's records.", UInt64(index.users.count))
        metrics.gauge("piko_user_conflicts", "Users with a name that another owner also has.", UInt64(conflicts.count))
    }
}
