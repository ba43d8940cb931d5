// When nodes were running. Outside these times, nobody knows how an endpoint was. Pure.

import PikoDocuments
import PikoHelperJobs
import PikoJSON

/// Sorted periods that don't overlap.
struct WatchedTime: Sendable {
    private(set) var ranges: [ClosedRange<UnixTime>] = []

    /// A running node adds a moment every few seconds, so shorter gaps are closed.
    private static let gapMin = Duration.seconds(15)
    private static let countMax = 256

    mutating func add(_ more: [ClosedRange<UnixTime>]) {
        var joined: [ClosedRange<UnixTime>] = []
        for range in (ranges + more).sorted(by: { $0.lowerBound < $1.lowerBound }) {
            if let last = joined.last, range.lowerBound - last.upperBound < Self.gapMin {
                joined[joined.count - 1] = last.lowerBound...max(last.upperBound, range.upperBound)
            } else {
                joined.append(range)
            }
        }
        ranges = joined.suffix(Self.countMax)
    }

    mutating func add(_ json: JSONValue) {
        let periods = (json.array ?? []).map { Period($0) }
        add(periods.filter { $0.start <= $0.end }.map { $0.start.time...$0.end.time })
    }

    var periods: [Period] { Self.periods(ranges) }

    /// The times since the first period in which nobody watched.
    func gaps(until now: UnixTime) -> [Period] {
        let ends = ranges.dropFirst().map(\.lowerBound) + [now]
        let gaps = zip(ranges.map(\.upperBound), ends).filter { start, end in end - start >= Self.gapMin }
        return Self.periods(gaps.map { start, end in start...end })
    }

    private static func periods(_ ranges: [ClosedRange<UnixTime>]) -> [Period] {
        ranges.map { range in
            var period = Period()
            period.start = DateTime(range.lowerBound)
            period.end = DateTime(range.upperBound)
            return period
        }
    }

    var json: JSONValue { periods.json }
}
