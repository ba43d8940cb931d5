// A CA's rate limit as a token bucket, which is how Let's Encrypt counts. Pure.

import PikoHelperJobs

/// Permits a burst of `capacity` uses, and refills evenly over `period`.
struct RateLimit {
    let capacity: Int
    let period: Duration

    /// Covers clocks that differ.
    private static let margin = Duration.seconds(60)

    private var interval: Duration { period / capacity }

    /// The last stretch of time in which the bucket is not full. Earlier uses no longer matter.
    func drained(by uses: [UnixTime]) -> Range<UnixTime> {
        var (start, end) = (UnixTime.zero, UnixTime.zero)
        let interval = interval
        for use in uses.sorted() {
            if use > end { (start, end) = (use, use) }
            end = end + interval
        }
        return start..<end
    }

    /// When the next use is permitted. An owner must leave as many tokens as it has used (`own`) within the period. So the first owner
    /// gets half, and something always remains for the next.
    func nextUse(after uses: [UnixTime], own: [UnixTime] = []) -> UnixTime {
        if uses.count + own.count < capacity { return .zero }
        let full = drained(by: uses).upperBound + Self.margin
        // An owner can wait for refills, for its own uses to age, or for some of each.
        let aged = [UnixTime.zero] + own.sorted().map { $0 + period }
        let choices = aged.enumerated().compactMap { count, time -> UnixTime? in
            let spare = capacity - 1 - (own.count - count)
            let slack: Duration = interval * spare
            return spare < 0 ? nil : max(time, full - slack)
        }
        return choices.min() ?? full
    }
}
