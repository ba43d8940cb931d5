// How each endpoint of the node is: its agents, its traffic, why a request failed last, and since when it has no agent.

import PikoBase
import PikoControl
import PikoDocuments
import PikoMemory
import PikoReactor
import PikoTelemetry

enum EndpointReport {
    /// `explain` adds the recent past to an entry.
    static func entries(_ registry: Registry, _ traffic: NamedTraffic?, now: Instant, explain: (inout EndpointEntry) -> Void)
        -> [EndpointEntry]
    {
        let routes = registry.routes
        var endpoints: [ExactName: EndpointState] = [:]
        for entry in routes.endpoints { endpoints[entry.name, default: EndpointState()].agents = entry.value }
        let offline = routes.offline(at: now).map { ($0.endpoint, $0.time, routes.lostNodes[$0.endpoint]) }
        let stranded = routes.remote.stranded(countMax: routes.limits.offlineMax).filter { routes.localCount($0.endpoint) == 0 }
            .map { ($0.endpoint, now - (registry.unreachableSince[$0.node] ?? now), Optional($0.node)) }
        for (name, at, node) in offline + stranded {
            // A node that is back no longer explains why the agent is missing.
            let status = node.flatMap { routes.remote.node($0)?.status } ?? .unreachable
            endpoints[name, default: EndpointState()].lostNode = status == .unreachable ? node : nil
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
        let time = SystemClock.unixNanoseconds / 1_000_000_000
        var entries = sorted.map { name, state in
            var entry = state.entry(name: name.text, unixSeconds: time)
            explain(&entry)
            return entry
        }
        if let others { entries.append(EndpointState(traffic: others).entry(name: "other", unixSeconds: time)) }
        return entries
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

    func entry(name: String, unixSeconds now: UInt64) -> EndpointEntry {
        func number(_ column: TrafficColumn) -> UInt64 { traffic?[column] ?? 0 }
        let failure = number(.lastFailure)
        let failedAt = failure >> 8
        let isFailing = failure > 0 && now < failedAt &+ Self.failingSeconds
        var entry = EndpointEntry()
        entry.name = ReportedName(whole: name)
        entry.state = offlineSince != nil ? .offline : isFailing ? .failing : agents > 0 ? .serving : .elsewhere
        entry.agents = agents
        entry.requests = traffic?.requests ?? 0
        entry.errors = number(.status5xx) &+ number(.cutResponses)
        entry.seconds = Double(number(.nanoseconds)) / 1e9
        entry.connections = number(.connections)
        entry.bytesIn = number(.bytesIn)
        entry.bytesOut = number(.bytesOut)
        entry.offlineSince = offlineSince.map(Timestamp.text(unixNanoseconds:))
        entry.lostNode = lostNode
        if failure > 0, let cause = FailureCause(rawValue: UInt8(truncatingIfNeeded: failure)) {
            entry.lastFailure = EndpointEntry.LastFailure(cause, at: DateTime(unixSeconds: failedAt))
        }
        return entry
    }
}
