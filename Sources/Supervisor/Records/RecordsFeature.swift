// Connects the records to the cluster: follows its members, announces what the node has, and decides when it has caught up.

import PikoBase
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoGossip
import PikoJSON
import PikoNodeState
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// Starts before the features that use records, and stops after them.
final class RecordsFeature: NodeFeature, OperationSource {
    private let parts: NodeParts
    private let store: RecordStore
    private let lifecycle: Lifecycle
    private let cluster: () -> Cluster?
    private let stateChanged: () -> Void
    private let formerPeers: FormerPeers
    private let report: RecordsReport
    /// Nil while the feature does not run.
    private var started: Instant?
    /// Whether the node has finished its start. From then on, no member's version closes it.
    private var hasServed = false
    /// The start, or the end of the wait for a first copy.
    private var catchUpBegan = Instant(nanoseconds: 0)
    private var nextAnnouncement = Instant(nanoseconds: 0)
    private lazy var follower = CallbackTimer(parts.loop) { [unowned self] in follow() }
    private lazy var announcer = CallbackTimer(parts.loop) { [unowned self] in announce() }
    private lazy var refresher = CallbackTimer(parts.loop) { [unowned self] in refresh() }

    private static let beginsWithBackup = ProgramEnvironment.variables[NodeFiles.restoreVariable] != nil
    private static let refreshInterval = Duration.seconds(5)
    private static let announceInterval = Duration.milliseconds(200)
    /// How long a node waits for peers that it remembers, or whose calls fail.
    private static let searchTime = Duration.seconds(2)
    /// How long it waits for a transfer that is under way.
    private static let catchUpTimeMax = Duration.seconds(60)

    init(_ parts: NodeParts, lifecycle: Lifecycle, cluster: @escaping () -> Cluster?, stateChanged: @escaping () -> Void) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.cluster = cluster
        self.stateChanged = stateChanged
        store = parts.records
        formerPeers = FormerPeers(in: parts.state)
        report = RecordsReport(parts)
        parts.calls.cluster = cluster
        parts.calls.secrets = { [unowned self] in store.keyring.secrets(lifecycle.setup.config) }
        store.pulled = { [unowned self] in follow() }
        store.recovery.answered = { [unowned self] in follow() }
        store.log.lossChanged = { [unowned self] in if started != nil { follower.schedule(after: .zero) } }
    }

    private var hasClusterKey: Bool { !lifecycle.setup.config.cluster.gossip.secretKeys.isEmpty }

    func start() {
        started = parts.loop.now
        catchUpBegan = parts.loop.now
        hasServed = !store.holdsReadiness
        formerPeers.read()
        cluster()?.digests.changed = { [unowned self] in if started != nil { follower.schedule(after: .zero) } }
        // The other features have not started yet, and read the state themselves.
        update()
        refresher.schedule(after: Self.refreshInterval)
    }

    func stop() {
        started = nil
        for timer in [follower, announcer, refresher] { timer.cancel() }
        store.changed = { _ in }
        store.log.stop()
        parts.calls.stop()
    }

    func configurationChanged() { if started != nil { refresher.schedule(after: .zero) } }

    /// Gossip reports new members one by one, so this waits for the end of the message.
    func clusterChanged(_ event: ClusterEvent) {
        if case .membersChanged = event, started != nil { follower.schedule(after: .zero) }
    }

    func recordsChanged(_ keys: [RecordKey]) {
        if started != nil, keys.contains(where: { $0.kind == .node }) { follower.schedule(after: .zero) }
        announceSoon()
    }

    private func refresh() {
        store.keyring.refresh()
        store.log.poll()
        store.recovery.askPeers()
        follow()
        report.refresh()
        refresher.schedule(after: Self.refreshInterval)
    }

    private func follow() {
        guard started != nil else { return }
        let before = store.syncState
        update()
        store.replica.tick()
        guard store.syncState != before else { return }
        if store.progress != before.progress { report.progressChanged() }
        stateChanged()
    }

    private func update() {
        var syncState = RecordStore.SyncState(hasMetPeer: store.hasMetPeer || store.replica.peers.contains(where: \.wasPulled))
        var digests: [String: UInt64] = [:]
        let known = cluster()?.known ?? [:]
        syncState.roster = Roster(
            own: store.nodeID, records: hasClusterKey ? store.members : [:], gossip: known, isRemoved: store.isRemoved)
        for member in syncState.roster.others where member.state != .stopped {
            if member.state == .unreachable {
                syncState.unreachable.append(member.id)
            } else if member.member.isTooOld {
                continue
            } else if hasClusterKey {
                syncState.peers.append(member.id)
                digests[member.id] = cluster()?.digests.digest(of: member.id) ?? 0
            } else {
                syncState.unshared.append(member.id)
            }
        }
        store.replica.setPeers(digests)
        let facts = facts(syncState)
        syncState.verdict = ServingRule.verdict(facts, after: store.syncState.verdict)
        syncState.lacksFirstCopy = syncState.verdict == .undecided ? facts.isStarting : syncState.verdict != .open
        syncState.areRulesLost = store.log.areRulesLost
        syncState.whyNobodyIsServed = report.whyNobodyIsServed(syncState)
        if syncState.areRulesLost != store.syncState.areRulesLost { report.lossChanged() }
        syncState.progress = syncState.lacksFirstCopy ? .catchingUp : progress(syncState)
        store.syncState = syncState
        if syncState.verdict.mayLastLong { catchUpBegan = parts.loop.now }
        if syncState.progress != .catchingUp { store.holdsReadiness = false }
        if !store.holdsReadiness, !facts.awaitsJoin, syncState.verdict == .open { hasServed = true }
        if syncState.progress == .catchingUp || !store.replica.isSettled { follower.schedule(after: Replica.tickInterval) }
        seekMembers()
        announceSoon()
    }

    private var searchTime: Duration { min(Self.searchTime, lifecycle.setup.config.cluster.readyTimeout.usual) }

    private var isEarly: Bool { started.map { parts.loop.now - $0 < searchTime } ?? false }

    private func facts(_ syncState: RecordStore.SyncState) -> ServingRule.Facts {
        var facts = ServingRule.Facts()
        facts.awaitsPromisedCopy = awaitsPromisedCopy
        facts.awaitsJoin = cluster()?.join.holdsReadiness != false
        if !hasServed { facts.oldMember = syncState.roster.tooOld.first?.upgradeAdvice }
        guard hasClusterKey, let cluster = cluster() else { return facts }
        facts.held = store.level
        facts.hasOwners = store.hasOwners
        facts.peers = relevantPeers(syncState).map {
            ServingRule.Peer(name: $0.name, pull: pull(from: $0), announcement: announcement(of: $0.name, in: cluster))
        }
        facts.hasTwoMembers = store.hasTwoMembers
        facts.hasPulled = syncState.hasMetPeer || store.hadPulledBeforeUpgrade
        facts.isStarting = store.holdsReadiness
        facts.hasLastingFolder = store.whyWritesWouldNotLast == nil
        facts.isEarly = isEarly
        facts.isEmpty = isEmpty(syncState)
        if facts.isStarting, facts.isEmpty, !hasWaitedEnough { facts.silentAddress = cluster.silentJoinAddress }
        return facts
    }

    private func isEmpty(_ syncState: RecordStore.SyncState) -> Bool {
        syncState.hasMetPeer ? store.members.isEmpty && !store.isConfigured : store.startedUnconfigured
    }

    private var hasWaitedEnough: Bool {
        guard let started, let limit = lifecycle.setup.config.cluster.readyTimeout.explicit else { return false }
        return parts.loop.now - started >= limit
    }

    /// A hanging member that has announced nothing new must not delay a start. To an empty node, a late announcement looks the same.
    private func relevantPeers(_ syncState: RecordStore.SyncState) -> [Replica.Peer] {
        let awaitsFirstCopy = store.whyWritesWouldNotLast == nil && isEmpty(syncState)
        guard syncState.hasMetPeer, !isEarly, !awaitsFirstCopy else { return store.replica.peers }
        return store.replica.peers.filter { pull(from: $0) != .pending || $0.digest != store.map.digest }
    }

    private func pull(from peer: Replica.Peer) -> ServingRule.Pull {
        guard peer.failure != nil else { return peer.wasPulled ? .done : .pending }
        let isKeyUnusable = store.key == nil && store.keyring.failure != nil
        return isKeyUnusable || peer.hasOtherKeys ? .otherKeys : .failed
    }

    private func announcement(of peer: String, in cluster: Cluster) -> ServingRule.Announcement {
        cluster.digests.level(of: peer).map { .holds($0) } ?? .pending
    }

    /// `invite-node` writes records of settings before it prints a token, so every copy has them. So does a restore into a pod.
    private var awaitsPromisedCopy: Bool {
        guard store.progress == .catchingUp, store.map.count(of: .settings) == 0 else { return false }
        if Self.beginsWithBackup { return store.map.count(of: .node) == 0 }
        return !lifecycle.setup.config.cluster.join.isEmpty && lifecycle.setup.config.hasStoredClusterKey
    }

    private func progress(_ syncState: RecordStore.SyncState) -> RecordStore.Progress {
        guard !store.isCaughtUp, hasClusterKey, let cluster = cluster(), let started else { return .caughtUp }
        let waited = parts.loop.now - started
        let isPulling = relevantPeers(syncState).contains { pull(from: $0) == .pending }
        if isPulling || store.recovery.awaitsAnswer, parts.loop.now - catchUpBegan < Self.catchUpTimeMax { return store.progress }
        if syncState.hasMetPeer { return .caughtUp }
        let expectsNobody = cluster.join.state == .joined && syncState.unreachable.isEmpty
        // A member that had stopped may have come back while this node was down.
        if waited < searchTime, syncState.roster.others.contains(where: { $0.hasRecord && $0.state == .stopped }) { return store.progress }
        if syncState.peers.isEmpty, expectsNobody { return .caughtUp }
        return cluster.join.holdsReadiness || waited < searchTime ? store.progress : .isolated
    }

    private func announceSoon() {
        if started != nil, !announcer.isScheduled { announcer.schedule(at: max(nextAnnouncement, parts.loop.now)) }
    }

    private func announce() {
        guard let cluster = cluster() else { return }
        nextAnnouncement = parts.loop.now + Self.announceInterval
        // A member that is too old still pulls, and so gets revocations.
        let hasListener = !store.peers.isEmpty || hasClusterKey && !store.syncState.tooOld.isEmpty
        guard hasListener else { return cluster.digests.publish(0, level: nil, in: cluster) }
        let level = ServingRule.announcement(facts(store.syncState), store.syncState.verdict)
        cluster.digests.publish(store.map.digest, level: level, in: cluster)
    }

    /// Gossip keeps trying these addresses, so members find each other after any restart or partition.
    private func seekMembers() {
        if store.hasMetPeer, !store.peers.isEmpty, store.roster.live.allSatisfy(\.hasRecord) { formerPeers.forget() }
        let absent = store.roster.others.filter { $0.hasRecord && !$0.state.isLive }
        let likeliestFirst = absent.filter { $0.state == .unreachable } + absent.filter { $0.state == .stopped }
        cluster()?.formerPeers = hasClusterKey ? likeliestFirst.map(\.member.gossipAddress) + formerPeers.addresses : []
    }

    // MARK: Commands and reports

    var operations: [Operation] {
        [
            Operation(status: .records) { [unowned self] in report.json },
            Operation(command: "records-key", audit: "keys.share") { [store] _, reply in
                store.ensureKey {
                    switch $0 {
                    case .success(let key): reply(.object([JSONMember("fingerprint", .string(key.clusterID))]))
                    case .failure(let failure): reply(.object([JSONMember("error", .string(failure.description))]))
                    }
                }
            },
        ]
    }

    var problems: [Problem] { report.problems }
    func render(into metrics: inout MetricsWriter) { report.render(into: &metrics) }
    var unfinishedWork: UnfinishedWork? { store.openWrites > 0 ? .slow(refusal: nil) : nil }

    /// The next program reads the records from the disk.
    func objection(toProgram report: JSONValue) -> String? {
        if let advice = self.report.advice(for: store.syncState) { return advice }
        // Nodes write their own records again.
        guard store.log.isBehind, store.isInUse, let failure = store.log.failure else { return nil }
        return "some records are only in memory, and an upgrade would lose them: \(failure)"
    }
}
