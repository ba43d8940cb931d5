// Tells the recorder what only this node sees: its clients' requests, its problems, and its agents' dead services.

import PikoBase
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoMemory
import PikoReactor
import PikoTelemetry

final class EventReporter {
    private let parts: any FeatureParts
    private let traffic: TrafficRegion?
    private let inquiries: Inquiries
    private let peers: EventExchange
    private var sampler = TrafficSampler()
    private(set) var recent = RecentTraffic()
    private var lastSample = Instant(nanoseconds: 0)

    private static let troublesMax = 1_000

    init(_ parts: any FeatureParts, traffic: TrafficRegion?, inquiries: Inquiries, peers: EventExchange) {
        self.parts = parts
        self.traffic = traffic
        self.inquiries = inquiries
        self.peers = peers
        // After an upgrade, the counters hold what the previous program has reported.
        _ = takeSamples()
    }

    private func takeSamples() -> [(endpoint: String, sample: TrafficSample)] {
        let entries = traffic?.read() ?? []
        recent.note(entries, at: parts.loop.now)
        return sampler.samples(from: entries)
    }

    /// Whether an extra report of the traffic is affordable.
    var isRested: Bool { parts.loop.now - lastSample >= .milliseconds(500) }

    func reportTraffic() {
        lastSample = parts.loop.now
        for (endpoint, sample) in takeSamples() {
            peers.tellRecorder(EventExchange.line(.sample, sample.json(endpoint: endpoint)))
        }
    }

    /// A minute after a loss, workers count an endpoint's failures only if it has counters. Half of those stay free for served endpoints.
    func keepCounting(_ outages: ConditionTable.Table, at now: UnixTime) {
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
            let text = "node \(roster.label(node)) is unreachable from node \(parts.nodeID); check its machine and network"
            return Problem(.nodeLost, .critical, of: .node(node), since: 0, text)
        }
        for problem in (lost + own).prefix(Self.troublesMax) { peers.tellRecorder(EventExchange.line(.problem, problem.json)) }

        guard !parts.routes.isEmpty else { return }
        _ = inquiries.ask("troubles", parts.workers.filter { !$0.isStalled }) { [unowned self] answer in
            let troubles = Self.elements(of: answer)
            for problem in troubles.filter({ $0["service"] == nil }).prefix(Self.troublesMax) {
                peers.tellRecorder(EventExchange.line(.problem, problem))
            }
            let dead = Dictionary(grouping: troubles.filter { $0["service"] != nil }) { ExactName($0.text("endpoint")) }
            for (name, tunnels) in dead { reportDeadService(of: name.text, tunnels: tunnels) }
            peers.flush()
        }
    }

    /// Finds when an open tunnel of this node last received anything.
    func askLastHeard(_ done: @escaping (Instant) -> Void) {
        _ = inquiries.ask("heard", parts.workers.filter { !$0.isStalled }) { answer in
            let latest = Self.elements(of: answer).compactMap(\.integer).max() ?? 0
            done(Instant(nanoseconds: UInt64(clamping: latest)))
        }
    }

    private static func elements(of answer: Inquiries.Answer) -> [JSONValue] {
        let list = [UInt8(ascii: "[")] + answer.elements + [UInt8(ascii: "]")]
        return (try? JSONValue.parse(list.span))?.array ?? []
    }

    private func reportDeadService(of endpoint: String, tunnels: [JSONValue]) {
        guard tunnels.count >= parts.routes.localCount(endpoint) else { return }
        let isUnhealthy = tunnels.contains { TunnelEntry.Service(rawValue: $0.text("service")) == .unhealthy }
        let sample = TrafficSample(cause: isUnhealthy ? .serviceUnhealthy : .serviceUnreachable)
        let hasAllAgents = parts.routes.remoteNodes(of: endpoint).isEmpty
        peers.tellRecorder(EventExchange.line(hasAllAgents ? .sample : .partlyDown, sample.json(endpoint: endpoint)))
    }
}
