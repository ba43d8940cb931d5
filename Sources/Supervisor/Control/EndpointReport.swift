// How each endpoint of the node is: its agents, its traffic, why a request failed last, and since when it has no agent.

import PikoBase
import PikoControl
import PikoJSON
import PikoMemory
import PikoReactor
import PikoTelemetry

enum EndpointReport {
    /// What `/status/endpoints` answers.
    static func json(_ registry: Registry, _ traffic: NamedTraffic?, now: Instant) -> JSONValue {
        let routes = registry.routes
        var endpoints: [ExactName: EndpointState] = [:]
        for entry in routes.endpoints { endpoints[entry.name, default: EndpointState()].agents = entry.value }
        let offline = routes.offline(at: now).map { ($0.endpoint, $0.time, routes.lostNodes[$0.endpoint]) }
        let stranded = routes.remote.stranded(countMax: routes.limits.offlineMax).filter { routes.localCount($0.endpoint) == 0 }
            .map { ($0.endpoint, now - (registry.unreachableSince[$0.node] ?? now), Optional($0.node)) }
        for (name, at, node) in offline + stranded {
            endpoints[name, default: EndpointState()].lostNode = node
            endpoints[name, default: EndpointState()].offlineSince =
                SystemClock.unixNanoseconds - min(at.clampedNanoseconds, SystemClock.unixNanoseconds)
        }
        var others: TrafficEntry?
        for entry in traffic?.endpoints.read() ?? [] {
            if entry.name.isEmpty {
                others = entry
                continue
            }
            let name = String(decoding: entry.name, as: UTF8.self)
            endpoints[name, default: EndpointState()].traffic = entry
        }
        let sorted = endpoints.sorted { $0.key.text < $1.key.text }
        return .array(
            sorted.map { $0.value.json(name: $0.key.text, now: SystemClock.unixNanoseconds) }
                + (others.map { [EndpointState(traffic: $0).json(name: "other", now: SystemClock.unixNanoseconds)] } ?? []))
    }
}

/// What the node knows of an endpoint.
private struct EndpointState {
    var agents: UInt64 = 0
    /// In nanoseconds since 1970; nil: somebody serves it, or nobody has for more than a day.
    var offlineSince: UInt64?
    /// The unreachable node that had its last agent.
    var lostNode: String?
    var traffic: TrafficEntry?

    /// For so many seconds after a failure the endpoint is called failing.
    private static let failingSeconds: UInt64 = 60

    /// `now`: nanoseconds since 1970.
    func json(name: String, now: UInt64) -> JSONValue {
        let slash = name.firstIndex(of: "/")
        var members = [JSONMember("endpoint", .string(slash.map { String(name[name.index(after: $0)...]) } ?? name))]
        if let slash { members.append(JSONMember("tenant", .string(String(name[..<slash])))) }
        func number(_ column: TrafficColumn) -> UInt64 { traffic?[column] ?? 0 }
        let failure = number(.lastFailure)
        let isFailing = failure > 0 && now / 1_000_000_000 < (failure >> 8) &+ Self.failingSeconds
        let state = offlineSince != nil ? "offline" : isFailing ? "failing" : agents > 0 ? "serving" : "elsewhere"
        members += [
            JSONMember("state", .string(state)), JSONMember("agents", .integer(Int64(clamping: agents))),
            JSONMember("requests", .integer(Int64(clamping: traffic?.requests ?? 0))),
            JSONMember("errors", .integer(Int64(clamping: number(.status5xx) &+ number(.cutResponses)))),
            JSONMember("seconds", .number(Double(number(.nanoseconds)) / 1e9)),
            JSONMember("connections", .integer(Int64(clamping: number(.connections)))),
            JSONMember("bytes_in", .integer(Int64(clamping: number(.bytesIn)))),
            JSONMember("bytes_out", .integer(Int64(clamping: number(.bytesOut)))),
        ]
        if let offlineSince { members.append(JSONMember("offline_since", .string(Timestamp.text(unixNanoseconds: offlineSince)))) }
        if let lostNode { members.append(JSONMember("lost_node", .string(lostNode))) }
        if failure > 0, let cause = FailureCause(rawValue: UInt8(truncatingIfNeeded: failure)) {
            members.append(
                JSONMember(
                    "last_failure",
                    .object([
                        JSONMember("cause", .string("\(cause.name)")), JSONMember("text", .string("\(cause.text)")),
                        JSONMember("time", .string(Timestamp.text(unixSeconds: failure >> 8))),
                    ])))
        }
        return .object(members)
    }
}
