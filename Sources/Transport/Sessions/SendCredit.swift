// How much a session may write on a long path. Pure; `MuxSession` supplies the socket's state and the timer.
//
// Nothing can overtake bytes that were written to a socket. So a transfer may write only what TCP will send soon, and the rest waits in its
// stream. A stream that sends little needs no credit, and so goes first. TCP alone decides the rate.

internal import PikoBase
internal import PikoReactor

/// The credit that all transfers of one session share.
struct SendCredit {
    /// What a stream may send without credit, after a pause of `pauseTime`.
    static let sparseBytes: Int = 16_384
    static let pauseTime: Duration = .milliseconds(10)

    /// Shorter paths are not limited: their queues drain faster than a timer could fill them.
    private static let roundTripMin: Duration = .milliseconds(10)
    /// The socket's queue lasts this long, and holds at least `queueBytesMin`.
    private static let queueTime: Duration = .milliseconds(10)
    private static let queueBytesMin: Int = 32_768
    /// Smaller grants would cause tiny frames, and larger ones would go stale.
    private static let grants: ClosedRange<Int> = 4_096...262_144

    private(set) var bytes: Int = 65_536
    /// Sent without credit since the last grant.
    private var overtaken: Int = 0
    /// The first refusal since the last grant.
    private var refusedAt: Instant = .never
    /// The smaller of the two TCP windows when it last changed by a quarter, and until when that counts as recent.
    private var window: Int = 0
    private var changingUntil: Instant = Instant(nanoseconds: 0)

    /// Takes up to `count` bytes of credit.
    mutating func take(_ count: Int) -> Int {
        let taken: Int = min(count, bytes)
        bytes -= taken
        return taken
    }

    mutating func noteSparse(_ count: Int) { overtaken = min(overtaken + count, Self.queueBytesMin) }

    /// Grants new credit, or returns how long to wait before asking again. Without a state, there is no limit.
    mutating func renew(_ state: SendState?, now: Instant) -> Duration? {
        guard let state, state.roundTrip >= Self.roundTripMin else {
            bytes = .max
            return nil
        }
        let perRoundTrip: Double = Double(max(state.congestionWindow, 1))
        let queue: Int = max(Self.queueBytesMin, Int(perRoundTrip * (Self.queueTime / state.roundTrip)))
        var room: Int = max(0, state.congestionWindow - state.inFlight) + queue - state.unsent
        // In slow start, each acknowledged byte releases two. They must be ready, or the window grows late.
        let isStarting: Bool = isWindowChanging(state, now: now) && state.isInSlowStart
        if isStarting { room += 2 * state.inFlight }
        // A full peer window opens only with the next acknowledgements, up to a round trip later. Keep a part free if that is long.
        if state.roundTrip >= Self.queueTime * 4 {
            let least: Int = isStarting ? Self.grants.upperBound : Self.queueBytesMin
            room = min(room, max(least, state.peerWindow - state.peerWindow / 32) - state.unacknowledged)
        }
        // Transfers get as much as overtook them, so that many small messages cannot starve them.
        room = max(room, overtaken)
        guard room < Self.grants.lowerBound else {
            bytes = min(room, Self.grants.upperBound)
            overtaken = 0
            refusedAt = .never
            return nil
        }
        refusedAt = min(refusedAt, now)
        let halfQueue: Duration = state.roundTrip * min(Double(queue) / perRoundTrip / 2, 0.25)
        // A stalled connection is polled less and less often.
        return min(max(halfQueue, (now - refusedAt) / 16), .seconds(1))
    }

    /// The kernel may report slow start for ever, for example when the peer's window is the limit.
    private mutating func isWindowChanging(_ state: SendState, now: Instant) -> Bool {
        let current: Int = min(state.congestionWindow, state.peerWindow)
        if abs(current - window) * 4 > window {
            window = current
            changingUntil = now + state.roundTrip * 3
        }
        return now < changingUntil
    }
}
