// Limits how often an agent closes connections to a service. Each close holds one of Linux's 28,232 local ports for a minute. Pure.

package import PikoBase

/// Permits a burst of closes, and then 50 a second.
package struct CloseBudget {
    package static let interval = Duration.milliseconds(20)
    /// For the closes that follow request bodies. A service that needs more is busy.
    package static let afterBodies = CloseBudget(burstMax: 1_000)

    private let burstMax: Int
    /// When a whole burst will be permitted again.
    private var refilledAt = Instant(nanoseconds: 0)

    package init(burstMax: Int) { self.burstMax = burstMax }

    /// Returns whether one more close is permitted, and counts it if so. `parts`: so many processes each have a part of the budget.
    package mutating func take(now: Instant, dividedInto parts: Int = 1) -> Bool {
        guard refilledAt - now < Self.interval * burstMax else { return false }
        refilledAt = max(refilledAt, now) + Self.interval * parts
        return true
    }
}
