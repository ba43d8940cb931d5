// Keeps requests off HTTP/1.1 connections that only look reusable: the service may be closing one, or may not have read the last body.

internal import PikoBase
internal import PikoReactor
internal import PikoTransport

/// Applies `ReuseMachine` to one pool, and ends the connections that must not be used again.
final class ReuseWatch {
    /// While the service has shown nothing, each POST leaves another idle connection behind. This many are enough to find out.
    private static let unprovenMax = 16

    private let loop: Loop
    private let pool: UpstreamPool
    private let metrics: EndpointMetrics
    private var machine = ReuseMachine()
    /// Separate from the budget of `SlotMachine`, so that refused requests can't use up its closes.
    private var closes = CloseBudget(burstMax: 50)

    init(_ loop: Loop, pool: UpstreamPool, metrics: EndpointMetrics) {
        self.loop = loop
        self.pool = pool
        self.metrics = metrics
    }

    func note(_ event: ReuseMachine.Event) { machine.handle(event, now: loop.now) }

    /// The service has closed a connection that had carried one answer.
    func closedByService(idleSince: Instant) { note(.closedByService(after: loop.now - idleSince)) }

    /// Whether a request that can't be repeated may take an idle connection.
    func permitsReuse() -> Bool {
        if machine.keepsConnections { return true }
        if let oldest = pool.oldest { note(.stayedOpen(loop.now - oldest.idleSince)) }
        return machine.keepsConnections
    }

    /// A request dials although connections are idle. The oldest stay, because they will be the proof.
    func makeRoom() {
        guard pool.count >= Self.unprovenMax, let newest = pool.next else { return }
        end(newest)
    }

    /// Ends an idle connection. A reset holds no local port, but servers such as Django's log it as an error.
    func end(_ upstream: HTTPUpstream) {
        if closes.take(now: loop.now) { return upstream.giveUp() }
        metrics.serviceResets += 1
        upstream.resetIfIdle()
    }
}
