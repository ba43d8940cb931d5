// Gathers the facts for `ServingState`, and applies its decision to the ports, the workers and the cluster.

import PikoControl
import PikoFeatureSeam
import PikoGossip
import PikoReactor
import PikoTelemetry

/// The state behind `/ready` and `piko server drain`.
final class Readiness {
    private let parts: NodeParts
    private let processes: ProcessTable
    private let cluster: () -> Cluster?
    private(set) var state = ServingState()
    /// Whether an operator has drained the node.
    private(set) var isOutOfUse = false
    /// Whether the state came from the previous program.
    private(set) var wasResumed = false
    /// For the operator. Nil during an ordinary start, and for a drained node.
    private(set) var whyNobodyIsServed: String?
    /// A new member waits a moment for its peers to store its record. After a crash, they would otherwise not know that it exists.
    var awaitsMembership = false { didSet { reconsider() } }
    var hasTenantFiles = false { didSet { if hasTenantFiles != oldValue { reconsider() } } }
    var settings = ServingState.Settings() { didSet { if settings != oldValue { reconsider() } } }
    /// It reads files, so it is asked only while the node serves nobody.
    var areSettingsInForce: () -> Bool = { true }
    var outOfUseChanged: () -> Void = {}
    var closesEndpointsChanged: () -> Void = {}
    var acceptFailed: (SystemError) -> Void = { _ in }
    private var phase = ServingState.Phase.launching
    /// What the workers were told last.
    private var admitsTunnels = true
    /// Runs while the other nodes learn that they should avoid this one.
    private lazy var announcement = CallbackTimer(parts.loop) { [unowned self] in admitTunnels(state.admitsAgents) }

    init(_ parts: NodeParts, processes: ProcessTable, cluster: @escaping () -> Cluster?) {
        self.parts = parts
        self.processes = processes
        self.cluster = cluster
    }

    /// Whether `/ready` reports success.
    var isReady: Bool { state.isReady }

    /// Whether other nodes should avoid this node.
    var isLeaving: Bool { state.isLeaving }

    /// Whether the node is shutting down.
    var isEnding: Bool { phase == .shutdownDelay || phase == .ending }

    /// Whether the node admits an agent whose endpoint nobody serves. A proxy or a sticky balancer may give it no other node.
    var takesStrandedAgents: Bool { isOutOfUse && !isEnding && state.closure == nil }

    // MARK: Events

    /// Call it before the ports accept.
    func holdVisitors() {
        state = .holdingVisitors
        parts.ports.holdTraffic(refusing: false)
    }

    /// Continues with the previous program's state.
    func resume(isOutOfUse: Bool) {
        self.isOutOfUse = isOutOfUse
        admitsTunnels = !isOutOfUse
        phase = .running
        wasResumed = true
        state = ServingState.decide(ServingState.Facts(isDrained: isOutOfUse), after: state)
    }

    /// Applies the machine's decision. The machine withdraws readiness only to shut down.
    func setReady(_ isReady: Bool) {
        let wasExplained = whyNobodyIsServed != nil
        phase = isReady ? .running : .shutdownDelay
        reconsider()
        if isReady, wasExplained { warnIfNobodyIsServed() }
    }

    /// The machine itself sends the agents away.
    func shutdownDelayEnded() {
        phase = .ending
        admitsTunnels = false
        reconsider()
    }

    /// Takes the node out of use, or back into it.
    func setOutOfUse(_ isOut: Bool) {
        guard isOut != isOutOfUse else { return }
        isOutOfUse = isOut
        parts.log.info(.server, isOut ? "taken out of service" : "back in service")
        reconsider()
        outOfUseChanged()
    }

    func workerBecameReady(_ link: WorkerLink) {
        announce(to: link)
        if !admitsTunnels { link.send(.admitTunnels(false)) }
    }

    // MARK: Deciding

    /// Call it when a fact may have changed. The guards come first, so that they are in force before anybody gets in.
    func reconsider() {
        let before = exchange(&state, with: ServingState.decide(facts, after: state))
        if state.closesEndpoints != before.closesEndpoints { closesEndpointsChanged() }
        if before.holdsPorts, state.visitors != before.visitors { updatePorts() }
        if state.isReady != before.isReady || state.isInShutdownDelay != before.isInShutdownDelay { announce() }
        if state.isLeaving != before.isLeaving { cluster()?.setDraining(state.isLeaving) }
        placeAgents()
        let wasExplained = exchange(&whyNobodyIsServed, with: explanation) != nil
        if !wasExplained, phase == .running { warnIfNobodyIsServed() }
    }

    private var facts: ServingState.Facts {
        let syncState = parts.records.syncState
        var facts = ServingState.Facts()
        facts.phase = phase
        facts.verdict = syncState.verdict
        facts.isCatchingUp = syncState.progress == .catchingUp
        facts.awaitsPeers = parts.records.holdsReadiness || cluster()?.join.holdsReadiness == true
        facts.awaitsMembership = awaitsMembership
        facts.areRulesLost = syncState.areRulesLost
        facts.settings = settings
        if state.awaitsSettings { facts.areSettingsInForce = !facts.isCatchingUp && areSettingsInForce() }
        facts.hasTenantFiles = hasTenantFiles
        facts.isDrained = isOutOfUse
        facts.hasOtherNode = cluster()?.activeNodes.isEmpty == false
        facts.hasActiveNode = cluster()?.known.values.contains { $0.status == .active } == true
        return facts
    }

    private var explanation: String? {
        if let reason = parts.records.syncState.whyNobodyIsServed { return reason }
        if let failure = settings.failure, state.holdsPorts || state.closure == .sharedGuard {
            return "cannot use the shared settings: \(failure); fix that and reload"
        }
        return settings.isProxyClosed ? "a mistake in the settings denies all access; see piko server status problems" : nil
    }

    // MARK: Applying

    /// The line "server ready" only says that the workers run.
    private func warnIfNobodyIsServed() {
        guard let whyNobodyIsServed else { return }
        parts.log.warn(.server, "this node serves no visitor") { $0.field("err", whyNobodyIsServed) }
    }

    private func updatePorts() {
        if state.holdsPorts { return parts.ports.holdTraffic(refusing: state.visitors == .refused) }
        do throws(SystemError) {
            try parts.ports.releaseTraffic()
        } catch {
            acceptFailed(error)
        }
    }

    /// Tells the workers whether the node is ready.
    func announce() {
        for worker in processes.workers where worker.isLinked { announce(to: worker.link) }
    }

    private func announce(to link: WorkerLink) {
        link.send(.ready(state.isReady), fields: state.isInShutdownDelay ? .shuttingDown : ControlFields())
    }

    /// Admits agents or sends them away.
    private func placeAgents() {
        // Other nodes must stop routing here before the agents leave.
        if !state.admitsAgents, admitsTunnels, phase == .running, let time = cluster()?.announceTime, time > .zero {
            if !announcement.isScheduled { announcement.schedule(after: time) }
            return
        }
        announcement.cancel()
        admitTunnels(state.admitsAgents)
    }

    private func admitTunnels(_ admits: Bool) {
        guard exchange(&admitsTunnels, with: admits) != admits else { return }
        for worker in processes.workers where worker.isLinked { worker.link.send(.admitTunnels(admits)) }
    }
}
