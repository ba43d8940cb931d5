// Gives up a silent agent while a different one answers. The worker that has the silent session holds roll calls in the whole cluster.
//
// Agents of the original Piko take part only as the other agent. Their sessions end 10 s after an unanswered ping.

import PikoBase
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// Follows this worker's silent sessions, and answers roll calls.
final class SilentAgents {
    private final class Entry {
        let listener: UInt32
        var silence: AgentSilence
        /// The session is over, but its data connections may still carry streams.
        var hasEnded = false

        init(listener: UInt32, at now: Instant) {
            self.listener = listener
            silence = AgentSilence(at: now)
        }
    }

    private unowned let port: ProxyPort
    private let courier: NoticeCourier
    /// By endpoint and `Tunnel.number`.
    private var entries: [ExactName: [UInt64: Entry]] = [:]
    private var endedCount = 0
    private lazy var timer = CallbackTimer(port.context.loop) { [unowned self] in review() }

    private static let interval = Duration.seconds(1)
    private static let endedMax = 16_384
    /// Requests need the rest of the worker's questions to the supervisor.
    private static let lookupsMax = 512
    /// A roll call pings this many other agents at each worker.
    private static let pingedMax = 4
    private static let quietMax = Duration.seconds(3)

    init(_ port: ProxyPort, courier: NoticeCourier) {
        self.port = port
        self.courier = courier
    }

    private var now: Instant { port.context.loop.now }

    // MARK: This worker's sessions

    /// Pings a quiet agent whose visitors could go elsewhere. Otherwise its silence would be noticed only with its next regular ping.
    func pingIfReplaceable(_ tunnel: Tunnel) {
        guard let session = tunnel.session, now - session.heardAt >= Self.quietMax, !session.wantsFewPings else { return }
        let load = tunnel.place.flatMap(port.agents.load)
        guard load?.running ?? 0 > 0 || !tunnel.isUnused, tunnel.origin.isOurs, !tunnel.isSilent else { return }
        let endpoint = port.routes.endpoint(named: tunnel.endpoint.name)
        let isUnknown = endpoint.route == nil && !port.nodes.isEmpty
        if isUnknown { port.ask(endpoint, for: nil) }
        let hasOther = port.agents.agents(of: endpoint).contains { port.agents.load($0)?.traits.listener != tunnel.traits.listener }
        if hasOther || isUnknown || !endpoint.remote.isEmpty { session.ask() }
    }

    func fellSilent(_ tunnel: Tunnel) {
        guard tunnel.origin.isOurs else { return }
        entries[tunnel.endpoint.name, default: [:]][tunnel.number] = Entry(listener: tunnel.traits.listener, at: now)
        if !timer.isScheduled { timer.schedule(after: Self.interval) }
    }

    func wasHeard(_ tunnel: Tunnel) { remove(tunnel.number, of: tunnel.endpoint.name) }

    func ended(_ tunnel: Tunnel) {
        guard let entry = entries[tunnel.endpoint.name]?[tunnel.number], !entry.hasEnded else { return }
        entry.hasEnded = true
        endedCount += 1
        let mayHaveStreams = tunnel.agent != nil && tunnel.session?.failure == .keepAliveTimeout
        if mayHaveStreams, endedCount <= Self.endedMax { return }
        if mayHaveStreams { port.telemetry.count(stream: .noticesDropped) }
        remove(tunnel.number, of: tunnel.endpoint.name)
    }

    private func remove(_ session: UInt64, of endpoint: String) {
        if entries[endpoint]?.removeValue(forKey: session)?.hasEnded == true { endedCount -= 1 }
        if entries[endpoint]?.isEmpty == true { entries[endpoint] = nil }
    }

    private func review() {
        var due: [(endpoint: String, time: Instant)] = []
        for (name, sessions) in entries {
            for (session, entry) in sessions { judge(entry, session, of: name.text) }
            if let next = sessions.values.lazy.map(\.silence.nextCall).min(), next <= now { due.append((name.text, next)) }
        }
        for call in due.sorted(by: { $0.time < $1.time }).prefix(Self.lookupsMax) { port.streams.findRoute(of: call.endpoint) }
        if !entries.isEmpty { timer.schedule(after: Self.interval) }
    }

    private func judge(_ entry: Entry, _ session: UInt64, of endpoint: String) {
        guard StreamFate(entry.silence.situation(at: now)) == .cut else {
            if now - entry.silence.since > YamuxLimits.absenceMax { remove(session, of: endpoint) }
            return
        }
        remove(session, of: endpoint)
        port.telemetry.log.info(.upstream, "an agent stays silent while another one answers; its streams are cut") {
            $0.field("endpoint-id", endpoint)
            $0.field("agent-id", AgentTable.text(session))
        }
        // Behind a load balancer, any node may have its data connections.
        courier.tellAll(AgentNotice(endpoint, .givenUp(session: session, listener: entry.listener)))
    }

    // MARK: Roll calls

    func routeKnown(_ endpoint: Endpoint) {
        for entry in (entries[endpoint.name] ?? [:]).values where entry.silence.nextCall <= now {
            let hasTunnels = courier.tellServers(of: endpoint, .rollCall(listener: entry.listener, node: courier.ownNode))
            // An answer of this worker may have put the next call off already.
            if entry.silence.nextCall <= now { entry.silence.called(at: now, hasTunnels: hasTunnels) }
        }
    }

    /// Pings this worker's agents, and reports those that have answered lately.
    func answerRollCall(of endpoint: String, listener: UInt32, to node: UInt64) {
        let tunnels = port.routes.known(endpoint)?.tunnels.filter { !$0.isSilent } ?? []
        let same = tunnels.filter { $0.belongs(to: listener) }
        let others = tunnels.filter { !$0.belongs(to: listener) && isHealthy($0) }.prefix(Self.pingedMax)
        for tunnel in same + others { tunnel.session?.ask() }
        if same.contains(where: hasAnswered) {
            courier.tell(node: node, AgentNotice(endpoint, .sameAgentAnswers(listener: listener)))
        } else if others.contains(where: hasAnswered) {
            courier.tell(node: node, AgentNotice(endpoint, .otherAgentAnswers(listener: listener)))
        }
    }

    private func isHealthy(_ tunnel: Tunnel) -> Bool { tunnel.place.flatMap(port.agents.load)?.traits.contains(.unhealthy) != true }

    private func hasAnswered(_ tunnel: Tunnel) -> Bool { tunnel.session.map { now - $0.heardAt <= AgentSilence.answerLife } ?? false }

    func sameAgentAnswered(_ endpoint: String, listener: UInt32) {
        for (session, entry) in entries[endpoint] ?? [:] where entry.listener == listener {
            entry.silence.sameAgentAnswered(at: now)
            // The new tunnel stands for the old data connections from now on.
            if entry.hasEnded { remove(session, of: endpoint) }
        }
    }

    func otherAgentAnswered(_ endpoint: String, listener: UInt32) {
        for entry in (entries[endpoint] ?? [:]).values where entry.listener == listener { entry.silence.otherAgentAnswered(at: now) }
    }
}
