// One field of a listing at a terminal: its title, and its value as people read it. Pure.

import PikoBase
import PikoJSON
import PikoText

/// The key alone gives a title and a kind, because all answers name their fields alike.
struct ListingField: ExpressibleByStringLiteral {
    enum Kind {
        case plain
        /// A list with spaces between its values.
        case words
        /// Gets spaces between JSON's values, so that it can wrap.
        case sentenceWithJSON
        case bytes
        case seconds
        /// "4m ago" or "in 30d".
        case time
        /// A time, or "never" if it is missing.
        case expiry
        /// To the second, for comparing with logs.
        case exactTime
    }

    private static let timeKeys: Set = [
        "created", "expires", "expiry", "held_until", "last", "last_failure", "last_seen", "next_attempt", "offline_since", "since",
        "started",
        "token_expires",
    ]

    /// The names that lead to the value.
    let path: [String]
    let title: String
    private let kind: Kind

    /// A dot in `key` leads into an object.
    init(_ key: String, _ title: String? = nil, kind: Kind? = nil) {
        path = key.pieces(between: ".").map(String.init)
        let words = VisibleText.escaping(key).replacing("_per_second", with: "/s").replacing("_", with: " ")
        self.title = title ?? words.prefix(1).uppercased() + words.dropFirst()
        self.kind = kind ?? Self.kind(ofKey: key)
    }

    init(stringLiteral key: String) { self.init(key, nil) }

    private static func kind(ofKey key: String) -> Kind {
        if key.hasPrefix("bytes") || key.hasSuffix("_bytes") { return .bytes }
        if key.split(separator: "_").contains("seconds") { return .seconds }
        return timeKeys.contains(key) ? .time : .plain
    }

    /// Empty if the row has no value, and several texts for a list. `now` is in seconds since 1970.
    func texts(in row: JSONValue, now: Int64) -> [String] {
        let value = path.reduce(row) { $0[$1] ?? .null }
        if kind == .expiry, value == .null { return ["never"] }
        let texts = (value.array ?? [value]).map { text(of: $0, now: now) }.filter { !$0.isEmpty }
        return kind == .words ? texts.flatMap { $0.split(separator: " ").map(String.init) } : texts
    }

    private func text(of value: JSONValue, now: Int64) -> String {
        if let amount = value.amount, (0..<1e18).contains(amount) {
            if kind == .bytes { return Self.size(amount) }
            if kind == .seconds { return Self.span(amount) }
        }
        guard let text = value.string.map(VisibleText.escaping) else { return StatusTable.plain(value) }
        // Gossip writes the year 1 for no time.
        if kind == .time, text.hasPrefix("0001-") { return "" }
        if kind == .sentenceWithJSON { return text.replacing("\",\"", with: "\", \"") }
        guard [.time, .expiry, .exactTime].contains(kind), let time = InternetTime.seconds(text) else { return text }
        if kind == .exactTime { return text.dropFirst("2026-".count).prefix("11-22T02:11:07".count).replacing("T", with: " ") }
        if time == now { return "now" }
        return time < now ? Self.span(Double(now - time)) + " ago" : "in " + Self.span(Double(time - now))
    }

    private static func size(_ bytes: Double) -> String {
        if bytes < 1_000 { return "\(Int64(bytes)) B" }
        var amount = bytes / 1_000
        var units = ["kB", "MB", "GB", "TB", "PB", "EB"][...]
        while amount >= 999.5 {
            amount /= 1_000
            units.removeFirst()
        }
        let number = amount < 9.95 ? "\((amount * 10).rounded() / 10)" : "\(Int64(amount.rounded()))"
        return "\(number) \(units[units.startIndex])"
    }

    private static func span(_ seconds: Double) -> String {
        switch seconds {
        case 0: "0s"
        case ..<1: "\(Int64(seconds * 1_000))ms"
        case ..<120: "\(Int64(seconds))s"
        case ..<7_200: "\(Int64(seconds / 60))m"
        case ..<172_800: "\(Int64(seconds / 3_600))h"
        default: "\(Int64(seconds / 86_400))d"
        }
    }
}
