// Turns a node's counters into what has happened to each endpoint since the last look. Pure.

import PikoBase
import PikoJSON
import PikoMemory
import PikoTelemetry

/// A few seconds of one endpoint at one node.
struct TrafficSample: Equatable {
    var requests: UInt64 = 0
    var failures: UInt64 = 0
    /// The time to the first byte, of all requests together.
    var milliseconds: UInt64 = 0
    /// Why the last request failed. Without requests: all agents at the node say that their service is down.
    var cause: FailureCause?
    /// Set by the recorder, if requests failed between nodes.
    var paths = FailedPaths()

    mutating func add(_ other: TrafficSample) {
        if other.failures > 0 || cause == nil { cause = other.cause ?? cause }
        paths.add(other.paths)
        requests &+= other.requests
        failures &+= other.failures
        milliseconds &+= other.milliseconds
    }

    func json(endpoint: String) -> JSONValue {
        JSONValue(fields: [
            "endpoint": .string(endpoint), "requests": .count(requests), "failures": .count(failures), "ms": .count(milliseconds),
            "cause": .count(cause?.rawValue), "paths": paths.isEmpty ? JSONValue?.none : paths.json,
        ])
    }
}

extension TrafficSample {
    init(json: JSONValue) {
        requests = UInt64(json.number("requests"))
        failures = UInt64(json.number("failures"))
        milliseconds = UInt64(json.number("ms"))
        paths = FailedPaths(json: json["paths"] ?? .null)
        cause = json["cause"]?.integer.flatMap { FailureCause(rawValue: UInt8(clamping: $0)) }
    }
}

struct TrafficSampler {
    private var previous: [[UInt8]: TrafficEntry] = [:]

    var endpointCount: Int { previous.count }

    mutating func samples(from entries: [TrafficEntry]) -> [(endpoint: String, sample: TrafficSample)] {
        let earlier = exchange(&previous, with: Dictionary(entries.map { ($0.name, $0) }) { $1 })
        return entries.compactMap { entry in
            let before = earlier[entry.name]
            guard !entry.name.isEmpty, entry != before else { return nil }
            func growth(_ column: TrafficColumn) -> UInt64 { entry[column] - min(entry[column], before?[column] ?? 0) }
            var sample = TrafficSample()
            let hasFailed = entry[.lastFailure] != before?[.lastFailure] ?? 0
            // A failed TCP connection leaves only its time.
            sample.failures = max(growth(.status5xx) &+ growth(.cutResponses), hasFailed ? 1 : 0)
            sample.requests = max(entry.requests - min(entry.requests, before?.requests ?? 0) &+ growth(.connections), sample.failures)
            sample.milliseconds = (growth(.nanoseconds) - min(growth(.nanoseconds), growth(.transferNanoseconds))) / 1_000_000
            // A guard may answer with 503 too, but notes no failure of the endpoint.
            if hasFailed { sample.cause = FailureCause(rawValue: UInt8(truncatingIfNeeded: entry[.lastFailure])) }
            return sample.requests == 0 ? nil : (String(decoding: entry.name, as: UTF8.self), sample)
        }
    }
}
