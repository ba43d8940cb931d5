// Takes a data connection or a stream from one of this worker's agents, for an HTTP request or a TCP client.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoTransport

/// The agent that serves a request.
struct ServingAgent {
    /// Nil if the agents' shared table is full, or the agent's session is at another node.
    let place: AgentPlace?
    let number: UInt64
    /// Revoking this token ends the request, even after the agent's session has gone.
    let token: TokenDigests
    /// What the agent announced. Another worker can free `place` at any moment, so guards read this copy. Its health may be outdated.
    let traits: AgentTraits
    /// Whether it has announced TCP, TLS or UDP. It is set only for TCP streams.
    let isStreamListener: Bool
}

/// A connection to an agent.
struct Carrier {
    enum Kind {
        case exchange(HTTPUpstream)
        case stream(Channel)
    }

    let kind: Kind
    let way: RequestWay
    let agent: ServingAgent
    /// Whether the agent first reports if it reached its service, so that another agent can have the request.
    let mayDecline: Bool
    /// Whether the stream leaves TLS after that report.
    var leavesTLS = false
}

/// One attempt to find a carrier.
struct CarrierChoice {
    let port: ProxyPort
    let endpoint: Endpoint
    let needs: RouteNeeds
    let origin: Origin
    let client: PeerAddress
    /// Set for a sticky request. No other agent may serve it in that one's place.
    let onlyAgent: AgentPlace?

    /// Tries the chosen agent first. Nil if no agent takes a stream now. `refusers`: the agents that have turned the request down.
    func take(preferring chosen: ChosenAgent?, refusers: [AgentPlace]) -> Carrier? {
        // A relayed request uses the session, which tells the agent to open more data connections. A retry avoids kept connections.
        let prefersData = needs.isTCP || !needs.isRetry && !origin.isRelayed
        if let place = chosen?.place {
            if prefersData, let carrier = data(of: place.agent) { return carrier }
            if let carrier = stream(of: endpoint.tunnels.filter { $0.place == place }) { return carrier }
            if let carrier = data(of: place.agent, isLastResort: true) { return carrier }
            if onlyAgent != nil { return nil }
            // It is better to wait for a full agent than to be turned down again.
            if !refusers.isEmpty, endpoint.tunnels.contains(where: { $0.place == place && $0.isFull }) {
                for other in port.agents.agents(of: endpoint) where !refusers.contains(other) {
                    if let carrier = data(of: other.agent, isLastResort: true) { return carrier }
                }
                return stream(of: endpoint.tunnels.filter { $0.place.map(refusers.contains) != true })
            }
        }
        let choosesData = prefersData && endpoint.choosesData(workers: port.routes.workerCount)
        if choosesData, let carrier = data() { return carrier }
        if needs.isTCP { return stream(of: endpoint.tunnels) }
        return stream(of: prefersData && !choosesData ? endpoint.plainTunnels : endpoint.tunnels)
            ?? data(isLastResort: true) ?? stream(of: endpoint.tunnels)
    }

    /// Whether an agent of the endpoint has announced TCP or TLS. A tunnel knows its own kind before the supervisor's table arrives.
    var isRawEndpoint: Bool {
        port.claimTable.kind(of: endpoint.name) ?? .http != .http || endpoint.tunnels.contains(where: \.isStreamListener)
    }

    /// Whether waiting can help. A TCP client needs an unused data connection, so it never waits for a busy one.
    var mayOpenLater: Bool {
        if let onlyAgent { return endpoint.tunnels.contains { $0.place == onlyAgent && $0.isFull } }
        return endpoint.tunnels.contains(where: \.isFull) || !needs.isTCP && (endpoint.data?.reusableCount ?? 0) > 0
    }

    /// Overlapping small requests cost less in the session, where they share packets, unless they need a detour to get there.
    private var prefersSession: Bool { !origin.isOurs && !needs.becomesStream }

    private func data(of agent: UInt64? = nil, isLastResort: Bool = false) -> Carrier? {
        // Only its session says what an agent has announced. A data connection may be elsewhere, so the endpoint's kind must be known.
        let isRawKind = needs.isTCP && port.claimTable.kind(of: endpoint.name) != nil
        guard isRawKind || !needs.needsStreamListener, let pool = endpoint.data,
            let connection = needs.isTCP
                ? pool.takeUnused(of: agent)
                : pool.take(isRepeatable: needs.isRepeatable || isLastResort, of: agent, prefersSession: prefersSession && !isLastResort)
        else { return nil }
        let number = DataUpstream.number(of: connection.agent)
        let place = port.agents.place(of: number, endpoint)
        let leavesTLS = needs.mayLeaveTLS && connection.mayLeaveTLS
        let mayDecline = leavesTLS || mayDecline(place)
        connection.open(for: client.bytes.span, asks: needs.isTCP && mayDecline, leavesTLS: leavesTLS)
        let traits = connection.traits
        let serving = ServingAgent(
            place: place, number: number, token: connection.token, traits: traits, isStreamListener: isRawKind && !traits.isHTTPListener)
        return Carrier(
            kind: needs.isTCP ? .stream(connection.takeChannel()) : .exchange(connection), way: .data(pool.id), agent: serving,
            mayDecline: mayDecline, leavesTLS: leavesTLS)
    }

    /// The sessions take turns.
    private func stream(of tunnels: [Tunnel]) -> Carrier? {
        let first = endpoint.nextTurn()
        for step in tunnels.indices {
            let tunnel = tunnels[(first &+ step) % tunnels.count]
            let mayDecline = (!needs.isTCP || tunnel.hasPreambles) && mayDecline(tunnel.place)
            // The peer may just have closed an idle stream, so only a repeatable request gets one (RFC 9112 section 9.3.1).
            let kind: Carrier.Kind? =
                needs.isTCP
                ? tunnel.open(for: client, asks: mayDecline).map { .stream($0) }
                : tunnel.upstream(fresh: !needs.isRepeatable || needs.isRetry, for: client).map { .exchange($0) }
            guard let kind else { continue }
            if case .exchange(let upstream) = kind {
                upstream.marksDetour = origin.isOurs && tunnel.agent != nil && tunnel.traits.isHTTPListener
            }
            if isShortage(using: tunnel) { port.telemetry.dataShortage() }
            let agent = ServingAgent(
                place: tunnel.place, number: tunnel.place?.agent ?? tunnel.number, token: tunnel.token.digests, traits: tunnel.traits,
                isStreamListener: needs.isTCP && tunnel.isStreamListener)
            return Carrier(kind: kind, way: .session(tunnel.id), agent: agent, mayDecline: mayDecline)
        }
        return nil
    }

    /// Whether a data connection would have served better.
    private func isShortage(using tunnel: Tunnel) -> Bool {
        if needs.isTCP { return endpoint.isDirect }
        guard let agent = tunnel.agent else { return false }
        return !prefersSession || endpoint.data?.hasOnlyShortcuts(of: agent) == false
    }

    private func mayDecline(_ agent: AgentPlace?) -> Bool {
        // Asking costs a round trip to the agent. Outside a cluster, a sibling knows the same agents as this worker.
        let senderMayKnowOthers = origin.hop != .none || origin.isRelayed && !port.nodes.isEmpty
        let isOfRoute = needs.sequel != .none
        guard isOfRoute || port.agents.agents(of: endpoint).count > 1 || !endpoint.remote.isEmpty || senderMayKnowOthers else {
            return false
        }
        // The session of a foreign data connection is elsewhere. Only our HTTP listeners name visitors, and those all report.
        guard let traits = agent.flatMap(port.agents.load)?.traits else { return isOfRoute && endpoint.dataNamesVisitors }
        // A TCP listener would never ask for a body that is held back.
        return traits.contains(.saysUnreached) && (needs.isTCP || !traits.contains(.tcp))
    }
}
