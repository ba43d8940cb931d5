// The failures that `/status/failures` reports: one entry for each endpoint and cause, with a count, since when, and the last request as an example.
// An outage with a thousand failures a second stays one entry, so it doesn't push out the others.

import PikoBase
import PikoControl
import PikoJSON
import PikoTelemetry

/// One request that failed, or one agent that was rejected.
struct FailureExample {
    var status = 0
    var method = ""
    /// Without the query, which may hold secrets.
    var path = ""
    /// The client or agent.
    var address = ""
    var requestID = ""

    /// The longest method, path and identifier that are kept.
    static let textBytesMax = 200
}

/// The last failures of this worker.
struct FailureLog {
    private struct Key: Hashable {
        var port: ListenerKind
        var cause: FailureCause
        /// The whole name; empty: the request names none.
        var endpoint: String
    }

    private struct Entry {
        var count: UInt64 = 0
        var since: UInt64
        var last: UInt64 = 0
        var isKnown: Bool
        var example = FailureExample()
        var exampleAt: UInt64 = 0
        var warnedAt: UInt64 = 0
    }

    /// Entries in all, and those for endpoints that no agent has served: clients can name any.
    static let entriesMax = 100
    static let unknownMax = 25
    /// After so many nanoseconds without a failure, the next one begins a new count.
    private static let quietTime: UInt64 = 60_000_000_000
    private static let second: UInt64 = 1_000_000_000

    private var entries: [Key: Entry] = [:]

    /// Adds a failure. `now`: nanoseconds since 1970. `isKnown`: whether an agent has served the endpoint. Returns whether a log line about it is due: one
    /// every ten seconds for each entry.
    mutating func note(
        _ cause: FailureCause, _ port: ListenerKind, endpoint: String, isKnown: Bool, at now: UInt64, example: () -> FailureExample
    ) -> Bool {
        let key = Key(port: port, cause: cause, endpoint: endpoint)
        var entry = entries[key] ?? makeEntry(isKnown: isKnown, at: now)
        if entry.last > 0, now > entry.last &+ Self.quietTime { entry = Entry(since: now, isKnown: isKnown) }
        entry.count += 1
        entry.last = now
        if now >= entry.exampleAt &+ Self.second {
            entry.example = example()
            entry.exampleAt = now
        }
        let isDue = now >= entry.warnedAt &+ 10 * Self.second
        if isDue { entry.warnedAt = now }
        entries[key] = entry
        return isDue
    }

    /// A new entry. The one without a failure for the longest time makes room for it.
    private mutating func makeEntry(isKnown: Bool, at now: UInt64) -> Entry {
        let isCrowded = !isKnown && entries.values.count { !$0.isKnown } >= Self.unknownMax
        if isCrowded || entries.count >= Self.entriesMax {
            let oldest = entries.lazy.filter { !isCrowded || !$0.value.isKnown }.min { $0.value.last < $1.value.last }
            if let oldest { entries[oldest.key] = nil }
        }
        return Entry(since: now, isKnown: isKnown)
    }

    /// All entries, the latest first, as the status route shows them. `now`: nanoseconds since 1970.
    func report(at now: UInt64) -> [JSONValue] {
        entries.sorted { $0.value.last > $1.value.last }.map { key, entry in
            let slash = key.endpoint.firstIndex(of: "/")
            let example = entry.example
            let texts = [
                ("method", example.method), ("path", example.path), (key.port == .upstream ? "agent_addr" : "client_addr", example.address),
                ("request_id", example.requestID),
            ]
            return .object(
                [JSONMember("endpoint", .string(slash.map { String(key.endpoint[key.endpoint.index(after: $0)...]) } ?? key.endpoint))]
                    + (slash.map { [JSONMember("tenant", .string(String(key.endpoint[..<$0])))] } ?? [])
                    + [
                        JSONMember("port", .string("\(key.port.name)")), JSONMember("cause", .string("\(key.cause.name)")),
                        JSONMember("text", .string("\(key.cause.text)")), JSONMember("count", .integer(Int64(clamping: entry.count))),
                        JSONMember("since", .string(Timestamp.text(unixNanoseconds: entry.since))),
                        JSONMember("last", .string(Timestamp.text(unixNanoseconds: entry.last))),
                        JSONMember("ongoing", .bool(now <= entry.last &+ Self.quietTime)),
                        JSONMember("status", .integer(Int64(example.status))),
                    ] + texts.filter { !$0.1.isEmpty }.map { JSONMember($0.0, .string($0.1)) })
        }
    }
}
