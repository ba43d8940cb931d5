// Fits the wait between two attempts to how long they have failed, and why. Pure.
//
// An attempt on a dead link costs nothing, and the link may return at any moment. A refused attempt costs a TLS handshake, and a device
// that has been refused for a week will hardly be admitted in the next minute.

internal import PikoBase

/// The failed attempts since a listener's last session.
struct Outage {
    private static let eagerTime = Duration.seconds(300)
    private static let eagerWaitMax = Duration.seconds(5)
    /// A refused agent waits for this fraction of the time that it has been refused.
    private static let refusedDivisor = 10
    private static let refusedWaitMax = Duration.seconds(3_600)
    /// A suspension is meant to end. With its jitter, this stays below ten minutes.
    private static let suspendedWaitMax = Duration.seconds(540)

    /// A spare tunnel that has failed for this long probably has no node of its own, and waits `spareWait` from then on.
    private static let spareEagerTime = Duration.seconds(600)
    private static let spareWait = Duration.seconds(120)

    /// Since when the attempts have failed beside a working tunnel of the same listener.
    private var spareSince: Instant?
    private var began = Instant.never
    /// The sum of the waits after refusals. Time without an answer says nothing about the next answer.
    private var refusedTime = Duration.zero
    private var isReturning = false

    /// Whether the last attempt failed beside a working tunnel.
    var isSpare: Bool { spareSince != nil }

    /// A drained node admits a listener that returns, so each wait is followed by two attempts.
    mutating func returnsAtOnce(after failure: ListenerMachine.ConnectFailure) -> Bool {
        isReturning = failure == .draining && !isReturning
        return isReturning
    }

    mutating func wait(after failure: ListenerMachine.ConnectFailure, isSpare: Bool = false, _ backoff: inout Backoff, now: Instant)
        -> Duration
    {
        spareSince = isSpare ? spareSince ?? now : nil
        let wait = waitAlone(after: failure, &backoff, now: now)
        guard let spareSince, now - spareSince >= Self.spareEagerTime else { return wait }
        return max(wait, backoff.withJitter(Self.spareWait))
    }

    private mutating func waitAlone(after failure: ListenerMachine.ConnectFailure, _ backoff: inout Backoff, now: Instant) -> Duration {
        began = min(began, now)
        if failure == .unreachable, refusedTime == .zero, now - began < Self.eagerTime { return backoff.next(atMost: Self.eagerWaitMax) }
        let usual = failure.isTransient ? backoff.next() : backoff.longest()
        guard failure.mayLast else { return usual }
        let waitMax = failure == .suspended ? Self.suspendedWaitMax : Self.refusedWaitMax
        let wait = max(usual, backoff.withJitter(min(refusedTime / Self.refusedDivisor, waitMax)))
        refusedTime += wait
        return wait
    }

    /// Whether refusals have gone on for so long that each attempt should be cheap.
    var isLongRefusal: Bool { refusedTime >= Self.eagerTime }
}
