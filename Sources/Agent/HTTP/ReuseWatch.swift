// Keeps requests off HTTP/1.1 connections that only look reusable: the service may be closing one, or may not have read the last body.

internal import PikoBase
internal import PikoReactor
internal import PikoTransport

/// Applies `ReuseMachine` and `BodyMachine` to one pool.
final class ReuseWatch {
    private let loop: Loop
    private let pool: UpstreamPool
    private let metrics: EndpointMetrics
    private var connections = ReuseMachine()
    private var bodies: BodyMachine

    init(_ loop: Loop, pool: UpstreamPool, metrics: EndpointMetrics) {
        self.loop = loop
        self.pool = pool
        self.metrics = metrics
        bodies = BodyMachine(mayKeepConnections: pool.idleMax > 0)
    }

    func note(_ event: ReuseMachine.Event) { connections.handle(event, now: loop.now) }

    /// The service has closed a connection that had carried one answer.
    func closedByService(idleSince: Instant) { note(.closedByService(after: loop.now - idleSince)) }

    /// The service has refused a connection, or has ended one without saying so.
    func mayHaveRestarted() { bodies.endPass(now: loop.now) }

    /// Whether a request that can't be repeated may take an idle connection.
    func permitsReuse() -> Bool {
        if let oldest = pool.oldest { note(.stayedOpen(loop.now - oldest.idleSince)) }
        return connections.keepsConnections
    }

    /// Decides on the connection of a request that has a body or can't be repeated.
    func decide(_ request: BodyMachine.Request) -> BodyMachine.Decision { bodies.decide(request, now: loop.now) }

    /// Uses up the channel. `completion` runs when the service is rid of it.
    func probe(over channel: Channel, _ machine: consuming ProbeMachine, completion: @escaping () -> Void) {
        let probe = BodyProbe(loop, over: channel, machine) { [self] hasPassed in
            bodies.probeEnded(hasPassed: hasPassed, now: loop.now)
            if hasPassed {
                metrics.probesPassed += 1
                note(.secondAnswer)
            } else {
                metrics.probesFailed += 1
            }
            completion()
        }
        probe.start()
    }
}
