// Finds the endpoints that are online anywhere in the cluster, for `piko status`. A worker asks with the report path
// `online/PATTERN PATTERN…`. A pattern is a whole name, or a prefix with `*`, which does not cover a slash.

import PikoBase
import PikoControl
import PikoJSON
import PikoReactor

/// Searches the routing table.
struct OnlineSearch {
    static let path = StatusRoute.online.rawValue
    private static let namesMax = 100
    /// Any user can ask, so searches stop once they have used this much of a second.
    private static let timeMax = Duration.milliseconds(50)

    private var second: UInt64 = 0
    private var spent = Duration.zero

    mutating func report(at path: String, _ routes: RoutingTable) -> Report {
        let start = SystemClock.now
        if start.nanoseconds / 1_000_000_000 != second { (second, spent) = (start.nanoseconds / 1_000_000_000, .zero) }
        guard spent < Self.timeMax else { return .busy }
        defer { spent += SystemClock.now - start }
        let patterns = Array(path.utf8).dropFirst(Self.path.utf8.count).split(separator: 0x20)
        func matches(_ name: String) -> Bool {
            patterns.contains { pattern in
                guard pattern.last == UInt8(ascii: "*") else { return name.utf8.elementsEqual(pattern) }
                return name.utf8.starts(with: pattern.dropLast()) && !name.utf8.dropFirst(pattern.count - 1).contains(UInt8(ascii: "/"))
            }
        }
        let local = routes.localCounts.filter { $0.count > 0 }.map(\.endpoint)
        let names = (local + routes.remote.reachableEndpoints.filter { routes.localCount($0) == 0 }).filter(matches)
        let shown = JSONValue(strings: Array(names.prefix(Self.namesMax)))
        return Report(JSONValue(fields: ["names": shown, "complete": .bool(names.count <= Self.namesMax)]))
    }
}
