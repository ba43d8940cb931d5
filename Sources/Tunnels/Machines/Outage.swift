// Fits the wait between two attempts to how long they have failed, and why. Pure.
//
// An attempt on a dead link costs nothing, and the link may return at any moment. A refused attempt costs a TLS handshake, and a device
// that has been refused for a week will hardly be admitted in the next minute.

internal import PikoBase

/// The failed attempts since a listener's last session.
struct Outage {
    private static let eagerTime = Duration.seconds(300)
    private static let eagerWaitMax = Duration.seconds(5)
    /// A refused agent waits for this fraction of the time since its first refusal.
    private static let refusedDivisor = 10
    private static let refusedWaitMax = Duration.seconds(3_600)

    private var began = Instant.never
    private var firstRefusal: Instant?

    mutating func wait(after failure: ListenerMachine.ConnectFailure, _ backoff: inout Backoff, now: Instant) -> Duration {
        began = min(began, now)
        if failure == .unreachable, firstRefusal == nil, now - began < Self.eagerTime { return backoff.next(atMost: Self.eagerWaitMax) }
        let usual = failure.isTransient ? backoff.next() : backoff.longest()
        guard failure.mayLast else { return usual }
        let since = firstRefusal ?? now
        firstRefusal = since
        return max(usual, backoff.withJitter(min((now - since) / Self.refusedDivisor, Self.refusedWaitMax)))
    }

    /// Whether refusals have gone on for so long that each attempt should be cheap.
    func isLongRefusal(at now: Instant) -> Bool { firstRefusal.map { now - $0 >= Self.eagerTime } ?? false }
}
