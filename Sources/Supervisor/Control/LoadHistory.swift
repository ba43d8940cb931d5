// The traffic of the last hour, minute by minute: the page shows it from before it was opened.

import PikoBase
import PikoJSON
import PikoTelemetry

/// Samples of the node's numbers, in fixed memory.
struct LoadHistory {
    private struct Sample {
        /// Its end, in nanoseconds since 1970.
        var end: UInt64
        var seconds: Double
        var requests: UInt64
        var errors: UInt64
        var bytesIn: UInt64
        var bytesOut: UInt64
        var latencies: [UInt64]
    }

    private static let interval = Duration.seconds(60)
    private static let samplesMax = 60

    private var samples: [Sample] = []
    private var last: (totals: NodeTotals, at: Instant)?

    /// Whether it is time for the next sample.
    func isDue(_ now: Instant) -> Bool { last.map { now >= $0.at + Self.interval } ?? true }

    /// Adds what happened since the last sample. `unixNanoseconds`: the time of day.
    mutating func note(_ totals: NodeTotals, at now: Instant, _ unixNanoseconds: UInt64) {
        defer { last = (totals, now) }
        guard let sample = sample(totals, at: now, unixNanoseconds) else { return }
        if samples.count == Self.samplesMax { samples.removeFirst() }
        samples.append(sample)
    }

    private func sample(_ totals: NodeTotals, at now: Instant, _ unixNanoseconds: UInt64) -> Sample? {
        guard let last else { return nil }
        func since(_ get: (NodeTotals) -> UInt64) -> UInt64 {
            let (before, after) = (get(last.totals), get(totals))
            return after > before ? after - before : 0
        }
        return Sample(
            end: unixNanoseconds, seconds: Double((now - last.at).clampedNanoseconds) / 1e9, requests: since(\.clientRequests),
            errors: since(\.clientErrors), bytesIn: since(\.bytesIn), bytesOut: since(\.bytesOut),
            latencies: totals.latencies.indices.map { index in since { $0.latencies[index] } })
    }

    /// What `/status/history` answers. With `current`, it also has the minute that is not over yet.
    func report(node: String, current: (totals: NodeTotals, at: Instant, unixNanoseconds: UInt64)? = nil) -> JSONValue {
        let open = current.flatMap { sample($0.totals, at: $0.at, $0.unixNanoseconds) }
        return .object(
            [JSONMember("node", .string(node)), JSONMember("samples", .array(samples.map(Self.json)))]
                + (open.map { [JSONMember("current", Self.json($0))] } ?? []))
    }

    private static func json(_ sample: Sample) -> JSONValue {
        func number(_ value: UInt64) -> JSONValue { .integer(Int64(clamping: value)) }
        return .object([
            JSONMember("end", .string(Timestamp.text(unixNanoseconds: sample.end))),
            JSONMember("seconds", .number((sample.seconds * 10).rounded() / 10)),
            JSONMember("requests", number(sample.requests)), JSONMember("errors", number(sample.errors)),
            JSONMember("bytes_in", number(sample.bytesIn)), JSONMember("bytes_out", number(sample.bytesOut)),
            JSONMember("latency_counts", .array(sample.latencies.map(number))),
        ])
    }
}
