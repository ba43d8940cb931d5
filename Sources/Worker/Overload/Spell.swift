// Tells a lasting shortage from a burst. Pure.

import PikoBase

/// A stretch of time in which visitors keep waiting.
struct Spell {
    /// A spell counts as overload after this time, and ends after a gap of this time.
    private static let time = Duration.seconds(3)

    private var start = Instant(nanoseconds: 0)
    private var last: Instant?
    private var nextCount = Instant(nanoseconds: 0)

    /// Notes that a visitor suffers. Returns true once for each second of overload. `isHarm`: it needs no time to count.
    mutating func note(at now: Instant, isHarm: Bool = false) -> Bool {
        let goesOn = last.map { now - $0 < Self.time } ?? false
        if !goesOn { start = now }
        last = now
        guard isHarm || now - start >= Self.time, now >= nextCount else { return false }
        nextCount = now + .seconds(1)
        return true
    }
}
