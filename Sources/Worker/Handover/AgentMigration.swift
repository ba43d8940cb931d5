// A TLS session can't move to another process, so a retiring worker makes its agents reconnect, a few at a time. Our agents open the new
// tunnel before they leave the old one. Original agents are reset (`Evictions`), and their requests wait for them.

import PikoBase
import PikoReactor
import PikoTransport

/// Sends the TLS agents of a retiring worker to the new workers.
final class AgentMigration {
    private let loop: Loop
    private let tunnels: TunnelTable
    private let admission: Admission
    private let handover: WorkerHandover
    private var known: Set<UInt64> = []
    private var waiting: ArraySlice<(tunnel: Tunnel, due: Instant)> = []
    /// Tunnels that gave up their quotas for their successors.
    private var released: ArraySlice<(tunnel: Tunnel, quotas: [Quota], due: Instant)> = []
    private var timer: CallbackTimer?
    /// When all agents should have been asked.
    private var deadline = Instant.never

    private static let step = Evictions.step
    /// Agents back off from a server that sends them away sooner after they have connected.
    private static let delay = Duration.seconds(1)
    /// How long a tunnel may serve outside its quotas.
    private static let releaseTime = Duration.seconds(20)

    init(_ loop: Loop, tunnels: TunnelTable, admission: Admission, handover: WorkerHandover) {
        self.loop = loop
        self.tunnels = tunnels
        self.admission = admission
        self.handover = handover
        timer = CallbackTimer(loop) { [unowned self] in advance() }
    }

    /// The worker ends after `time`. Raises the pace if half of that time would not be enough.
    func finish(within time: Duration) { deadline = loop.now + time / 2 }

    /// Queues the tunnel, once.
    func add(_ tunnel: Tunnel) {
        guard known.insert(tunnel.id).inserted else { return }
        waiting.append((tunnel, min(loop.now + Self.delay, deadline)))
        if timer?.isScheduled == false { timer?.schedule(after: Self.step) }
    }

    private func advance() {
        let hasSuccessor = !admission.isDraining && handover.next() != nil
        if hasSuccessor { askNext() }
        while let (tunnel, quotas, due) = released.first, due <= loop.now {
            released.removeFirst()
            guard isServing(tunnel) else { continue }
            // This ends the tunnel if another one has taken its place. Otherwise the agent is just late, and is asked again.
            tunnels.reclaim(quotas, for: tunnel)
            waiting.append((tunnel, loop.now + Self.delay))
        }
        if waiting.isEmpty { waiting = [] }
        if released.isEmpty { released = [] }
        if !waiting.isEmpty || !released.isEmpty { timer?.schedule(after: Self.step) }
    }

    private func isServing(_ tunnel: Tunnel) -> Bool { tunnel.endpoint.tunnels.contains { $0 === tunnel } }

    private func askNext() {
        let stepsLeft = deadline == .never ? Int.max : deadline <= loop.now ? 1 : 1 + Int((deadline - loop.now) / Self.step)
        for _ in 0..<max(Evictions.agentsPerStep, waiting.count / stepsLeft) {
            guard let (tunnel, due) = waiting.first, due <= loop.now else { return }
            waiting.removeFirst()
            guard isServing(tunnel) else { continue }
            if tunnel.origin.isOurs, !tunnel.quotas.isEmpty { released.append((tunnel, tunnel.quotas, loop.now + Self.releaseTime)) }
            if tunnel.origin.isOurs { tunnel.askToReconnect() } else { tunnels.evictions.add(tunnel, for: .newWorkers) }
        }
    }
}
