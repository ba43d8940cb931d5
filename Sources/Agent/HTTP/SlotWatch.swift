// Closes the idle connections to a service that `SlotMachine` asks for.
//
// A service shows that it has accepted a connection by finishing the TLS handshake, or without TLS by its first response.

internal import PikoBase
internal import PikoReactor
internal import PikoTransport

/// Keeps new connections from waiting behind the idle ones of one pool.
final class SlotWatch {
    /// One new connection. Its wait ends when this is released.
    final class Wait {
        private let watch: SlotWatch
        private let ticket: SlotMachine.Ticket
        private let started: Instant

        fileprivate init(_ watch: SlotWatch) {
            self.watch = watch
            started = watch.loop.now
            ticket = watch.machine.begin(now: started)
        }

        deinit { watch.machine.end(ticket) }

        func answered() {
            let time = watch.loop.now - started
            watch.fastest = min(watch.fastest ?? time, time)
            watch.machine.noteAnswer(after: time)
            if watch.machine.wasLetIn(ticket, now: watch.loop.now) { watch.reuse.note(.closeFreedSlot) }
            watch.machine.accept(ticket, now: watch.loop.now)
            watch.checkSoon()
        }
    }

    private static let checkInterval = Duration.milliseconds(25)

    private let loop: Loop
    private let pool: UpstreamPool
    private let metrics: EndpointMetrics
    private let reuse: ReuseWatch
    private var machine = SlotMachine()
    private var fastest: Duration?
    private var timer: CallbackTimer?

    init(_ loop: Loop, pool: UpstreamPool, metrics: EndpointMetrics, reuse: ReuseWatch) {
        self.loop = loop
        self.pool = pool
        self.metrics = metrics
        self.reuse = reuse
        timer = CallbackTimer(loop) { [weak self] in self?.check() }
    }

    func beginWait() -> Wait {
        let wait = Wait(self)
        checkSoon()
        return wait
    }

    /// A reused connection has answered a request that began at `started`.
    func noteAnswer(since started: Instant) {
        if machine.isWaiting { machine.noteAnswer(after: loop.now - started) }
    }

    /// Call it whenever a connection becomes idle.
    func check() {
        while machine.mayClose, let idle = pool.oldest {
            switch machine.decide(idleSince: idle.idleSince, fastest: fastest ?? .zero, now: loop.now) {
            case .close:
                metrics.slotsFreed += 1
                pool.closeOldest()
            case .limited:
                metrics.slotLimitHits += 1
                return checkSoon()
            case .keep:
                return checkSoon()
            }
        }
    }

    private func checkSoon() {
        guard machine.mayClose, pool.count > 0, let timer, !timer.isScheduled else { return }
        timer.schedule(after: Self.checkInterval)
    }
}
