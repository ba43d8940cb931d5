// The one judge of "failing", for status, the page and events. Pure.

/// How badly an endpoint that has agents fails.
package enum FailureLevel: Comparable, Sendable {
    /// At most a warning. A busy service always has a few errors.
    case minor
    /// A critical problem in status and on the page.
    case critical
    /// Also an event.
    case severe

    private static let failuresMin: UInt64 = 3

    /// Judges the last minute. `isReportedDown`: all agents say that their service is down.
    package init(failures: UInt64, requests: UInt64, isReportedDown: Bool) {
        if isReportedDown {
            self = .severe
        } else if failures < Self.failuresMin {
            self = .minor
        } else {
            self.init(shareOf: failures, in: requests)
        }
    }

    /// Judges the share alone, for a part of a minute.
    package init(shareOf failures: UInt64, in requests: UInt64) {
        let percent = 100 * Double(failures) / Double(max(requests, 1))
        switch percent {
        case 10...: self = .severe
        case 1...: self = .critical
        default: self = .minor
        }
    }
}
