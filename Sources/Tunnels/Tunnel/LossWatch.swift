// Finds out whether lost packets make the requests of a session wait for each other. Pure; `TunnelSession` supplies the socket's state.

internal import PikoBase
internal import PikoReactor

/// Watches one session.
struct LossWatch {
    /// Shorter paths repair a loss before anyone notices.
    private static let roundTripMin = Duration.milliseconds(10)
    private static let interval = Duration.seconds(1)

    private(set) var running = 0
    private var losses: UInt32 = 0
    private var nextLook = Instant(nanoseconds: 0)

    /// Returns whether the exchange overlaps another, on a long path that has lost packets since the last look.
    mutating func exchangeBegan(now: Instant, state: () -> SendState?) -> Bool {
        running += 1
        guard running > 1, now >= nextLook else { return false }
        nextLook = now + Self.interval
        guard let state = state(), state.losses != losses else { return false }
        losses = state.losses
        return state.roundTrip >= Self.roundTripMin
    }

    mutating func exchangeEnded() { running = max(0, running - 1) }
}
