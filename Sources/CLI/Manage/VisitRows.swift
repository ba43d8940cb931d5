// Turns the API's items into one row for each visit. Pure.
//
// It reads backwards, so a visit's end comes first, and waits for its start. That never comes if it lies before the period.

import PikoDocuments
import PikoHelperJobs
import PikoJSON

struct VisitRows {
    typealias Row = (start: Int64, json: JSONValue)

    /// The end of the period, in milliseconds since 1970.
    let until: Int64?
    private var ends: [String: JSONValue] = [:]

    static let columns = ["start", "seconds", "state", "subject", "visitor", "address", "node"]
    /// A visit's length is rounded to seconds.
    private static let rounding: Int64 = 500

    init(until: Int64?) { self.until = until }

    /// The visits that have no row yet.
    var waitingCount: Int { ends.count }

    /// The time in an item's ID, in milliseconds since 1970.
    static func time(of item: JSONValue) -> Int64 { Int64(item.text("id").prefix(12), radix: 16) ?? 0 }

    /// Whether the item belongs to a visit that has been seen.
    func awaits(_ item: JSONValue) -> Bool {
        guard !Self.isEnd(item), let end = ends[Self.key(of: item)] else { return false }
        return abs(Self.start(before: end) - Self.time(of: item)) <= Self.rounding
    }

    /// Takes the next older item, and returns the rows that are complete now.
    mutating func take(_ item: JSONValue) -> [Row] {
        let isPair = awaits(item)
        let key = Self.key(of: item)
        let end = ends.removeValue(forKey: key)
        if isPair, let end { return [Self.row(end, start: Self.time(of: item))] }
        let unpaired = end.flatMap(rowWithoutStart).map { [$0] } ?? []
        guard Self.isEnd(item) else { return unpaired + [Self.row(item, start: Self.time(of: item))] }
        ends[key] = item
        return unpaired
    }

    /// The rows of the visits whose start has not come.
    func finish() -> [Row] { ends.sorted { $0.key < $1.key }.compactMap { rowWithoutStart($0.value) } }

    /// Nil for a visit that started just after the period. The nodes list its end, because they only know its rounded length.
    private func rowWithoutStart(_ end: JSONValue) -> Row? {
        let start = Self.start(before: end)
        if let until, start + Self.rounding >= until { return nil }
        return Self.row(end, start: start)
    }

    private static func isEnd(_ item: JSONValue) -> Bool { item.text("event") == VisitDocument.Kind.disconnected.rawValue }

    private static func start(before end: JSONValue) -> Int64 { time(of: end) - end.number("seconds") * 1_000 }

    /// A visit's two IDs share their last 12 digits but for the lowest bit. That is no secure hash, so the key has the names too.
    private static func key(of item: JSONValue) -> String {
        let number = UInt64(item.text("id").suffix(12), radix: 16) ?? 0
        return "\(number >> 1)\t\(item.text("visitor"))\t\(item.text("subject"))\t\(item.text("address"))"
    }

    private static func row(_ item: JSONValue, start: Int64) -> Row {
        let seconds = item["open_seconds"]?.integer ?? item["seconds"]?.integer
        var state = isEnd(item) ? "ended" : seconds == nil ? "unknown" : "open"
        var visitor = item.text("visitor")
        if visitor.hasPrefix(VisitDocument.refusedPrefix) {
            state = "refused"
            visitor = "user " + visitor.dropFirst(VisitDocument.refusedPrefix.count)
        }
        let row = JSONValue(fields: [
            "start": DateTime(UnixTime(seconds: start / 1_000)).json, "seconds": .count(seconds), "state": .string(state),
            "subject": item["subject"], "alias": .text(item["alias"]?.string), "visitor": .string(visitor), "address": item["address"],
            "node": item["node"],
        ])
        return (start, row)
    }
}
