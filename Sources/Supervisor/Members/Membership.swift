// Keeps this node's record true, and reports the members that are missing.

import PikoBase
import PikoDocuments
import PikoFeatureSeam
import PikoGossip
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// A node writes its own record. Others only remove it.
final class Membership: NodeFeature {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let readiness: Readiness
    private let cluster: () -> Cluster?
    private let file: MemberFile
    private let host = MachineName.current
    private let startedAt = StateFolder.now
    private var isRunning = false
    private lazy var isStarting = !readiness.wasResumed
    private lazy var waitTimer = CallbackTimer(parts.loop) { [unowned self] in readiness.awaitsMembership = false }
    private var stopped: UInt64?
    private var live: Set<String> = []
    private var takesOverUntil = Instant.never
    /// The last record that this run wrote for itself, and when it may write the same again.
    private var written: (record: MemberRecord, repeatAt: Instant)?
    private lazy var timer = CallbackTimer(parts.loop) { [unowned self] in update() }

    /// Gossip may show a crashed predecessor as active at first. One that stays active is another machine.
    private static let takeOverTime = Duration.seconds(120)
    /// Two machines with one ID would overwrite each other's record without end.
    private static let repeatPause = Duration.seconds(5)

    init(_ parts: NodeParts, lifecycle: Lifecycle, readiness: Readiness, cluster: @escaping () -> Cluster?) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.readiness = readiness
        self.cluster = cluster
        file = MemberFile(in: parts.state)
    }

    private var store: RecordStore { parts.records }
    var roster: Roster { store.roster }

    var own: Roster.Entry {
        let addresses = cluster()?.advertised
        let member = MemberRecord(
            id: store.nodeID, host: host, gossipAddress: addresses?.gossip ?? "", proxyAddress: addresses?.proxy ?? "",
            version: Cluster.version, isDrained: readiness.isOutOfUse, stopped: stopped)
        return Roster.Entry(member: member, state: readiness.isLeaving ? .draining : .active, hasRecord: store.members[member.id] != nil)
    }

    /// In seconds since 1970. Nil if it is live, or if this node has never seen it.
    func lastSeen(_ entry: Roster.Entry) -> UInt64? {
        entry.state.isLive ? nil : entry.member.stopped ?? file.contents.seen[entry.id]
    }

    /// Calls `done` once a restart would remember whether the node is drained.
    func whenSaved(_ done: @escaping () -> Void) { file.whenSaved(done) }

    // MARK: Events

    func start() {
        if file.contents.isDrained, !readiness.wasResumed {
            parts.log.warn(.server, "this node is still drained") { $0.field("hint", "piko server drain --off returns it to service") }
            readiness.setOutOfUse(true)
        }
        isRunning = true
        takesOverUntil = parts.loop.now + Self.takeOverTime
        readiness.outOfUseChanged = { [unowned self] in update() }
        cluster()?.farewells.append { [unowned self] done in
            stopped = StateFolder.now
            guard own.hasRecord else { return done() }
            store.write([own.member.change], isBestEffort: true) { _ in done() }
        }
        parts.calls.serve(CloneCheck.service) { [unowned self] request, _, reply in
            let id = String(decoding: request, as: UTF8.self)
            reply(Array((roster.live.first { $0.id == id }?.member.gossipAddress ?? "").utf8))
        }
        timer.schedule(after: .zero)
    }

    func stop() {
        isRunning = false
        timer.cancel()
        waitTimer.cancel()
        noteLive([])
    }

    func recordsStateChanged() { update() }
    func configurationChanged() { updateSoon() }
    func recordsChanged(_ keys: [RecordKey]) { if keys.contains(where: { $0.kind == .node }) { updateSoon() } }

    private func updateSoon() { if isRunning { timer.schedule(after: .zero) } }

    // MARK: Writing

    private func update() {
        guard isRunning, stopped == nil else { return }
        defer { if store.progress != .catchingUp { isStarting = false } }
        file.contents.isDrained = readiness.isOutOfUse
        noteLive(Set(roster.live.filter(\.hasRecord).map(\.id)))
        guard cluster() != nil, !lifecycle.setup.config.cluster.gossip.secretKeys.isEmpty, !store.syncState.lacksFirstCopy else { return }
        guard store.hasMetPeer || store.progress != .catchingUp else { return }
        let changes = ownChanges() + predecessors()
        if changes.isEmpty { return }
        if isStarting, !own.hasRecord, !store.peers.isEmpty {
            readiness.awaitsMembership = true
            waitTimer.schedule(after: .seconds(1))
        }
        store.write(changes, isBestEffort: true) { [unowned self] _ in if waitTimer.isScheduled { waitTimer.schedule(after: .zero) } }
    }

    private func noteLive(_ now: Set<String>) {
        var seen = file.contents.seen
        for id in now.symmetricDifference(live) { seen[id] = StateFolder.now }
        file.contents.seen = seen.filter { store.members[$0.key] != nil }
        live = now
    }

    private func ownChanges() -> [RecordChange] {
        let record = own.member
        let isLasting = store.whyWritesWouldNotLast == nil
        guard store.members[record.id] != (isLasting ? record : nil) else { return [] }
        if let written, written.record == record, parts.loop.now < written.repeatAt {
            timer.schedule(at: written.repeatAt)
            return []
        }
        written = (record, parts.loop.now + Self.repeatPause)
        guard isLasting else { return [.delete(record.key)] }
        if !file.contents.ids.contains(record.id) {
            file.contents.ids.append(record.id)
            file.flush()
        }
        return [record.change]
    }

    /// Removes the records of this node's earlier IDs.
    private func predecessors() -> [RecordChange] {
        let record = own.member
        let config = lifecycle.setup.config.cluster
        let takesOver = parts.loop.now < takesOverUntil
        file.contents.ids.removeAll { $0 != record.id && (!takesOver || store.members[$0] == nil || $0 == config.nodeID) }
        guard takesOver else { return [] }
        let prefix = config.nodeID.isEmpty ? config.nodeIDPrefix : ""
        // A clone leaves the configured ID to its original.
        let gone = roster.others.filter { !$0.state.isLive && store.members[$0.id] != nil && $0.id != config.nodeID }
        let replaced = gone.filter { file.contents.ids.contains($0.id) || record.replaces($0.member, idPrefix: prefix) }
        for entry in replaced { parts.log.info(.cluster, "this node replaces an earlier member") { $0.field("other_node", entry.id) } }
        return replaced.map { .delete($0.key) }
    }

    // MARK: Problems

    var problems: [Problem] {
        guard let cluster = cluster(), store.progress != .catchingUp else { return [] }
        var problems = roster.others.filter { $0.state == .unreachable && !cluster.knows($0.id) }.map { entry in
            let text = "\(entry.member.machine) is unreachable; check that machine and its network, or run piko nodes remove \(entry.id)"
            return Problem(.nodeLost, .warning, of: .node(entry.id), since: lastSeen(entry) ?? startedAt, text)
        }
        let id = lifecycle.setup.config.cluster.nodeID
        let hasNamesake = cluster.isClone ? roster[id]?.state.isLive == true : cluster.conflicts.since(at: parts.loop.now) != nil
        if hasNamesake {
            let text = "two running machines have the ID \(id); give \(own.member.machine) its own cluster.node_id, or join it again"
            problems.append(Problem(.configuration, cluster.isClone ? .warning : .critical, since: startedAt, text))
        }
        return problems
    }
}
