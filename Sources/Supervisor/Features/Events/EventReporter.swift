// Tells the recorder what only this node sees: its clients' requests, its problems, and its agents' dead services.

import PikoBase
import PikoDocuments
import PikoHelperJobs
import PikoJSON
import PikoMemory
import PikoReactor
import PikoTelemetry

final class EventReporter {
    private let parts: NodeParts
    private let registry: Registry
    private let traffic: TrafficRegion?
    private let inquiries: Inquiries
    private let peers: EventExchange
    private var sampler = TrafficSampler()
    private var lastSample = Instant(nanoseconds: 0)

    private static let troublesMax = 1_000

    init(_ parts: NodeParts, registry: Registry, traffic: TrafficRegion?, inquiries: Inquiries, peers: EventExchange) {
        self.parts = parts
        self.registry = registry
        self.traffic = traffic
        self.inquiries = inquiries
        self.peers = peers
        // After an upgrade, the counters hold what the previous program has reported.
        _ = sampler.samples(from: traffic?.read() ?? [])
    }

    /// Whether an extra report of the traffic is affordable.
    var isRested: Bool { parts.loop.now - lastSample >= .milliseconds(500) }

    func reportTraffic() {
        lastSample = parts.loop.now
        for (endpoint, sample) in sampler.samples(from: traffic?.read() ?? []) {
            peers.tellRecorder(EventExchange.line(.sample, sample.json(endpoint: endpoint)))
        }
    }

    /// A minute after a loss, workers count an endpoint's failures only if it has counters. Half of those stay free for served endpoints.
    func keepCounting(_ outages: ConditionBook.Table, at now: UnixTime) {
        var room = TrafficRegion.slotsDefault / 2 - sampler.endpointCount
        for (key, outage) in outages where outage.isOpen && room > 0 && (Duration.seconds(45) ..< .seconds(60)).contains(now - outage.since)
        {
            let name = Array(key.subject.utf8)
            _ = traffic?.place(of: name.span, now: parts.loop.now.nanoseconds / 1_000_000_000)
            room -= 1
        }
    }

    func reportProblems(_ own: [Problem]) {
        let roster = parts.records.roster
        let lost = (peers.isChosen ? roster.ids(.unreachable) : []).map { node in
            let text = "node \(roster.label(node)) is unreachable from node \(registry.nodeID); check its machine and network"
            return Problem(.nodeLost, .critical, of: .node(node), since: 0, text)
        }
        for problem in (lost + own).prefix(Self.troublesMax) { peers.tellRecorder(EventExchange.line(.problem, problem.json)) }

        guard registry.routes.endpointCount + registry.routes.remote.endpointCount > 0 else { return }
        _ = inquiries.ask("troubles", registry.processes.workers.filter { !$0.isStalled }) { [unowned self] answer in
            let list = [UInt8(ascii: "[")] + answer.elements + [UInt8(ascii: "]")]
            for trouble in ((try? JSONValue.parse(list.span))?.array ?? []).prefix(Self.troublesMax) { report(trouble) }
            peers.flush()
        }
    }

    private func report(_ trouble: JSONValue) {
        guard let service = trouble["service"]?.string else { return peers.tellRecorder(EventExchange.line(.problem, trouble)) }
        let endpoint = trouble.text("endpoint")
        // With several agents, only requests show whether the endpoint still works.
        guard registry.routes.localCount(endpoint) == 1, registry.routes.remote.listeners(of: endpoint) == 0 else { return }
        let isUnhealthy = TunnelEntry.Service(rawValue: service) == .unhealthy
        let sample = TrafficSample(cause: isUnhealthy ? .serviceUnhealthy : .serviceUnreachable)
        peers.tellRecorder(EventExchange.line(.sample, sample.json(endpoint: endpoint)))
    }
}
