// Limits how often the agent closes connections to a service. Each close holds one of Linux's 28,232 local ports for a minute. Pure.

internal import PikoBase

/// Permits a burst of closes, and then 50 a second.
struct CloseBudget {
    static let interval = Duration.milliseconds(20)

    private let burstMax: Int
    /// When a whole burst will be permitted again.
    private var refilledAt = Instant(nanoseconds: 0)

    init(burstMax: Int) { self.burstMax = burstMax }

    /// Returns whether one more close is permitted, and counts it if so.
    mutating func take(now: Instant) -> Bool {
        guard refilledAt - now < Self.interval * burstMax else { return false }
        refilledAt = max(refilledAt, now) + Self.interval
        return true
    }
}
