// Finds the endpoints that are online anywhere in the cluster, for `piko status`. A worker asks with the report path
// `online/FILTER PATTERN PATTERN…`; the `StatusFilter` may be empty. A pattern is a whole name, or a prefix with `*`, which does not
// cover a slash. One that starts with `*/` is for the endpoints of every tenant.

import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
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

    mutating func report(at path: String, _ routes: RoutingTable, aliases: AliasIndex) -> Report {
        let start = SystemClock.now
        if start.nanoseconds / 1_000_000_000 != second { (second, spent) = (start.nanoseconds / 1_000_000_000, .zero) }
        let isBusy = spent >= Self.timeMax
        defer { spent += SystemClock.now - start }
        let words = Array(path.utf8).dropFirst(Self.path.utf8.count)
        let filter = String(decoding: words.prefix { $0 != 0x20 }, as: UTF8.self)
        let patterns = words.drop { $0 != 0x20 }.split(separator: 0x20)
        func matches(_ name: String) -> Bool {
            guard patterns.contains(where: { Self.matches(name[...].utf8, $0) }) else { return false }
            return StatusFilter.matches(name, filter: filter) || StatusFilter.matches(aliases.aliasName(of: name) ?? "", filter: filter)
        }
        // Neither similar names nor other users' searches may keep `piko connect --alias` from its endpoint.
        let sought = aliases.realName(of: filter)
        if isBusy {
            guard let sought, matches(sought) else { return .busy }
            guard routes.localCount(sought) > 0 || routes.remote.listeners(of: sought) > 0 else { return .busy }
            return Self.report([sought], isComplete: false, aliases)
        }
        let local = routes.localCounts.filter { $0.count > 0 }.map(\.endpoint)
        var names: [String] = (local + routes.remote.reachableEndpoints.filter { routes.localCount($0) == 0 }).filter(matches)
        if let sought, let index = names.firstIndex(of: sought) { names.swapAt(0, index) }
        return Self.report(Array(names.prefix(Self.namesMax)), isComplete: names.count <= Self.namesMax, aliases)
    }

    /// Leaves out an alias that two devices have.
    private static func report(_ names: [String], isComplete: Bool, _ aliases: AliasIndex) -> Report {
        let named: [JSONMember] = names.compactMap { name in
            guard let alias = aliases.aliasName(of: name), aliases.realName(of: alias) == name else { return nil }
            return JSONMember(name, .string(alias))
        }
        return Report(JSONValue(fields: ["names": JSONValue(strings: names), "aliases": .object(named), "complete": .bool(isComplete)]))
    }

    private static func matches(_ name: Substring.UTF8View, _ pattern: ArraySlice<UInt8>) -> Bool {
        let slash = UInt8(ascii: "/")
        if pattern.starts(with: "*/".utf8) {
            guard let end = name.firstIndex(of: slash) else { return false }
            return matches(name[end...].dropFirst(), pattern.dropFirst(2))
        }
        guard pattern.last == UInt8(ascii: "*") else { return name.elementsEqual(pattern) }
        return name.starts(with: pattern.dropLast()) && !name.dropFirst(pattern.count - 1).contains(slash)
    }
}
