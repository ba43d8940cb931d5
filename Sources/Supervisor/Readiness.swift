// Decides whether the node wants new clients and agents, and tells the workers and the cluster.

import PikoControl
import PikoGossip
import PikoReactor
import PikoTelemetry

/// The state behind `/ready` and `piko server drain`.
final class Readiness {
    /// Why a node refuses every visitor.
    enum Closure {
        /// It can't apply a shared setting that decides who gets in.
        case sharedGuard
        /// It has started with an empty guard, or without its rules.
        case ownMistake
        /// A peer has records that it can't get.
        case lacksRecords
    }

    private let parts: NodeParts
    private let processes: ProcessTable
    private let cluster: () -> Cluster?
    /// Whether an operator has drained the node.
    private(set) var isOutOfUse = false
    /// Whether the node is shutting down.
    private(set) var isEnding = false
    /// Whether the state came from the previous program.
    private(set) var wasResumed = false
    var outOfUseChanged: () -> Void = {}
    /// A new member waits a moment for its peers to store its record. After a crash, they would otherwise not know that it exists.
    var awaitsMembership = false { didSet { announce() } }
    var closure: Closure? { didSet { if closure != oldValue { reconsider() } } }
    /// For the operator. Nil during an ordinary start, and for a drained node.
    var whyNobodyIsServed: String? { didSet { if oldValue == nil, mayBeReady { warnIfNobodyIsServed() } } }
    private var refusesEverybody = false
    private var mayBeReady = false
    private var isInShutdownDelay = false
    /// What the workers were told last.
    private var admitsTunnels = true
    /// Runs while the other nodes learn that they should avoid this one.
    private lazy var announcement = CallbackTimer(parts.loop) { [unowned self] in admitTunnels(wantsAgents) }

    init(_ parts: NodeParts, processes: ProcessTable, cluster: @escaping () -> Cluster?) {
        self.parts = parts
        self.processes = processes
        self.cluster = cluster
    }

    /// Whether `/ready` reports success.
    var isReady: Bool { mayBeReady && canServe }

    private var canServe: Bool { !isOutOfUse && !refusesEverybody && !isCatchingUp && !awaitsMembership }

    private var isCatchingUp: Bool { parts.records.holdsReadiness || parts.ports.holdsTraffic || cluster()?.join.holdsReadiness == true }

    /// Whether other nodes should avoid this node.
    var isLeaving: Bool { isOutOfUse || isEnding || refusesEverybody }

    /// Whether the node admits an agent whose endpoint nobody serves. A proxy or a sticky balancer may give it no other node.
    var takesStrandedAgents: Bool { isOutOfUse && !isEnding && closure == nil }

    /// Continues with the previous program's state.
    func resume(isOutOfUse: Bool) {
        self.isOutOfUse = isOutOfUse
        admitsTunnels = !isOutOfUse
        mayBeReady = true
        wasResumed = true
    }

    /// Applies the machine's decision. The machine withdraws readiness only to shut down.
    func setReady(_ isReady: Bool) {
        mayBeReady = isReady
        isInShutdownDelay = !isReady
        announce()
        if isReady { return warnIfNobodyIsServed() }
        isEnding = true
        cluster()?.setDraining(true)
    }

    /// The line "server ready" only says that the workers run.
    private func warnIfNobodyIsServed() {
        guard let whyNobodyIsServed else { return }
        parts.log.warn(.server, "this node serves no visitor") { $0.field("err", whyNobodyIsServed) }
    }

    /// Tells the workers whether the node is ready.
    func announce() {
        for worker in processes.workers where worker.isLinked { announce(to: worker.link) }
    }

    private func announce(to link: WorkerLink) {
        link.send(.ready(isReady), fields: isInShutdownDelay && canServe ? .shuttingDown : ControlFields())
    }

    func workerBecameReady(_ link: WorkerLink) {
        announce(to: link)
        if !admitsTunnels { link.send(.admitTunnels(false)) }
    }

    func shutdownDelayEnded() {
        isInShutdownDelay = false
        admitsTunnels = false
        announce()
    }

    /// Takes the node out of use, or back into it.
    func setOutOfUse(_ isOut: Bool) {
        guard isOut != isOutOfUse else { return }
        isOutOfUse = isOut
        parts.log.info(.server, isOut ? "taken out of service" : "back in service")
        serviceChanged()
        outOfUseChanged()
    }

    /// Call it when the other nodes have changed. A single node stays ready despite its own mistake, since traffic has no better place.
    func reconsider() {
        let hasOtherNodes = cluster()?.activeNodes.isEmpty == false
        let refuses = closure == .ownMistake ? hasOtherNodes : closure != nil
        if exchange(&refusesEverybody, with: refuses) == refuses { placeAgents() } else { serviceChanged() }
    }

    private func serviceChanged() {
        announce()
        cluster()?.setDraining(isLeaving)
        placeAgents()
    }

    /// If all nodes refuse everybody, the agents stay, so that they serve as soon as the mistake is fixed.
    private var wantsAgents: Bool {
        if isOutOfUse || isEnding && !isInShutdownDelay { return false }
        // The node can't tell which agents are revoked.
        if closure == .lacksRecords { return false }
        return !refusesEverybody || cluster()?.known.values.contains { $0.status == .active } != true
    }

    /// Admits agents or sends them away.
    private func placeAgents() {
        // Other nodes must stop routing here before the agents leave.
        if !wantsAgents, admitsTunnels, mayBeReady, let time = cluster()?.announceTime, time > .zero {
            if !announcement.isScheduled { announcement.schedule(after: time) }
            return
        }
        announcement.cancel()
        admitTunnels(wantsAgents)
    }

    private func admitTunnels(_ admits: Bool) {
        guard exchange(&admitsTunnels, with: admits) != admits else { return }
        for worker in processes.workers where worker.isLinked { worker.link.send(.admitTunnels(admits)) }
    }
}
