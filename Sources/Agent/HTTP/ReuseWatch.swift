// Keeps requests off HTTP/1.1 connections that only look reusable: the service may be closing one, or may not have read the last body.

internal import PikoBase
internal import PikoReactor
internal import PikoTransport

/// An answer after which the service may have left the request's body unread.
enum BodyRefusal {
    /// Most follow a form that the service has read.
    case redirect
    case error

    init?(status: Int) {
        guard status >= 300 else { return nil }
        self = status < 400 ? .redirect : .error
    }
}

/// Applies `ReuseMachine` to one pool, and ends the connections that must not be used again.
final class ReuseWatch {
    private let loop: Loop
    private let pool: UpstreamPool
    private let metrics: EndpointMetrics
    private var machine = ReuseMachine()
    /// Each rule has its own budget, as `SlotMachine` has, so that a flood of one kind can't use up another rule's closes.
    private var surplusCloses = CloseBudget(burstMax: 50)
    private var redirectCloses = CloseBudget(burstMax: 1_000)
    private var errorCloses = CloseBudget(burstMax: 1_000)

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

    /// A connection has become idle after a request that can't be repeated. It ends unless the next such request may take it.
    /// The only idle one stays, because it will be the proof.
    func endIfSurplus(_ upstream: HTTPUpstream) {
        guard pool.count > 1, !permitsReuse() else { return }
        // A reset holds no local port, but servers such as Django's log it as an error.
        if surplusCloses.take(now: loop.now) { return upstream.giveUp() }
        metrics.serviceResets += 1
        upstream.resetIfIdle()
    }

    /// A connection has become idle, and the service may have left a body unread on it.
    /// In a flood it stays. Resets would not help: a forwarder such as docker-proxy turns them into closes, and runs out of ports.
    func end(_ upstream: HTTPUpstream, after refusal: BodyRefusal) {
        let mayClose =
            switch refusal {
            case .redirect: redirectCloses.take(now: loop.now)
            case .error: errorCloses.take(now: loop.now)
            }
        if mayClose { return upstream.giveUp() }
        metrics.keptAfterRefusal += 1
    }
}
