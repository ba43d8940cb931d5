// Decides whether the node wants new clients and agents, and tells the workers and the cluster.

import PikoControl
import PikoReactor
import PikoTelemetry

/// The state behind `/ready` and `piko server drain`.
final class Readiness {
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
    private var mayBeReady = false
    private var outOfUseTimer: CallbackTimer?

    init(_ parts: NodeParts, processes: ProcessTable, cluster: @escaping () -> Cluster?) {
        self.parts = parts
        self.processes = processes
        self.cluster = cluster
    }

    /// Whether `/ready` reports success.
    var isReady: Bool { mayBeReady && !isOutOfUse && !isCatchingUp && !awaitsMembership }

    private var isCatchingUp: Bool { parts.records.holdsReadiness || parts.ports.holdsTraffic || cluster()?.join.holdsReadiness == true }

    /// Whether other nodes should avoid this node.
    var isLeaving: Bool { isOutOfUse || isEnding }

    /// Continues with the previous program's state.
    func resume(isOutOfUse: Bool) {
        self.isOutOfUse = isOutOfUse
        mayBeReady = true
        wasResumed = true
    }

    /// Applies the machine's decision. The machine withdraws readiness only to shut down.
    func setReady(_ isReady: Bool) {
        mayBeReady = isReady
        announce()
        if isReady { return }
        isEnding = true
        cluster()?.setDraining(true)
    }

    /// Tells the workers whether the node is ready.
    func announce() {
        for worker in processes.workers where worker.isLinked { worker.link.send(.ready(isReady)) }
    }

    /// Takes the node out of use, or back into it.
    func setOutOfUse(_ isOut: Bool) {
        guard isOut != isOutOfUse else { return }
        isOutOfUse = isOut
        parts.log.info(.server, isOut ? "taken out of service" : "back in service")
        announce()
        cluster()?.setDraining(isLeaving)
        outOfUseChanged()
        outOfUseTimer = nil
        // Other nodes must stop routing here before the agents leave.
        guard isOut, let time = cluster()?.announceTime, time > .zero else { return admitTunnels() }
        let timer = CallbackTimer(parts.loop) { [unowned self] in admitTunnels() }
        timer.schedule(after: time)
        outOfUseTimer = timer
    }

    private func admitTunnels() {
        for worker in processes.workers where worker.isLinked { worker.link.send(.admitTunnels(!isOutOfUse)) }
    }
}
