// A connection gets 100 refusals at once, then 50 a second. A client that floods the node with bad requests waits most of the time.

import PikoBase

/// The refusals of one connection.
struct RefusalBudget {
    private static let cost = Duration.milliseconds(20)
    private static let burst = 100

    private var paidUntil = Instant(nanoseconds: 0)

    /// Counts a refusal. Returns how long it must wait: zero or less while the budget lasts.
    mutating func spend(at now: Instant) -> Duration {
        paidUntil = max(paidUntil, now) + Self.cost
        return paidUntil - now - Self.cost * Self.burst
    }
}
