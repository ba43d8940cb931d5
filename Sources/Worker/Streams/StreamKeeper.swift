// Looks after open streams whose agent or node is suspect. `StreamFate` decides; the parts in this folder gather its facts.

import PikoJSON
import PikoReactor

/// Makes those parts and passes events to them.
final class StreamKeeper {
    private unowned let port: ProxyPort
    private let tunnels: TunnelTable
    private let closedVisitors: ClosedVisitors
    private let lostSessions: LostSessions
    let courier: NoticeCourier
    let silentAgents: SilentAgents
    let retiredTunnels: RetiredTunnels
    let lostNodes: LostNodes

    /// How many nodes an agent may name in one call.
    private static let namedNodesMax = 32

    init(_ port: ProxyPort, tunnels: TunnelTable) {
        self.port = port
        self.tunnels = tunnels
        courier = NoticeCourier(port)
        closedVisitors = ClosedVisitors(port)
        lostSessions = LostSessions(port, tunnels: tunnels)
        silentAgents = SilentAgents(port, courier: courier)
        retiredTunnels = RetiredTunnels(port, courier: courier)
        lostNodes = LostNodes(port)
        courier.received = { [unowned self] in receive($0) }
    }

    /// Runs every few seconds.
    func review() {
        for tunnel in tunnels.open { silentAgents.pingIfReplaceable(tunnel) }
        let clients = port.connections.clients
        closedVisitors.review(clients)
        for client in clients where client.router.route.opening != nil { leaveSilentAgent(client.router.route) }
    }

    /// Nothing of this TCP client has been sent yet, so another agent can have it.
    private func leaveSilentAgent(_ route: Route) {
        guard let agent = route.servedBy, let endpoint = route.admitted?.endpoint else { return }
        if port.agents.endedSilent(agent.number, endpoint) { route.opening?.giveUp() }
    }

    /// The tunnel has ended, or has gone to another worker.
    func forget(_ tunnel: Tunnel) {
        silentAgents.ended(tunnel)
        retiredTunnels.remove(tunnel)
    }

    /// `routeKnown` follows, at once or later, unless the supervisor gets too many questions.
    func findRoute(of name: String) {
        let endpoint = port.routes.endpoint(named: name)
        if endpoint.route == nil { port.ask(endpoint, for: nil) } else { routeKnown(endpoint) }
    }

    func routeKnown(_ endpoint: Endpoint) {
        closedVisitors.routeKnown(endpoint)
        silentAgents.routeKnown(endpoint)
        retiredTunnels.routeKnown(endpoint)
    }

    func receive(_ notice: AgentNotice) {
        let endpoint = notice.endpoint
        switch notice.kind {
        case .rollCall(let listener, let node): silentAgents.answerRollCall(of: endpoint, listener: listener, to: node)
        case .sameAgentAnswers(let listener): silentAgents.sameAgentAnswered(endpoint, listener: listener)
        case .otherAgentAnswers(let listener): silentAgents.otherAgentAnswered(endpoint, listener: listener)
        case .tokenWanted(let listener, let old, let node): retiredTunnels.tellToken(of: endpoint, listener: listener, after: old, to: node)
        case .token(let listener, let digests, let expiry):
            retiredTunnels.cover(endpoint, listener: listener, digests: digests, expiry: expiry)
        case .givenUp(let session, let listener): lostSessions.givenUp(session, of: endpoint, listener: listener)
        case .lost(let session, let hasMoved): lostSessions.reported(session, of: endpoint, hasMoved: hasMoved)
        case .shed(let listener): tunnels.noteShed(listener, of: endpoint)
        case .shedRefused(let listener): tunnels.forgetShed(listener, of: endpoint)
        case .drainRefused(let listener): tunnels.stranded.noteRefusal(of: listener, endpoint)
        }
    }

    // MARK: Agents' calls

    /// An agent can report only sessions of the endpoint that it serves.
    func answer(lost call: JSONValue, from tunnel: Tunnel) -> JSONValue {
        guard let session = UInt64(call.text("session")) else { return .object([]) }
        let notice = AgentNotice(tunnel.endpoint.name, .lost(session: session, hasMoved: call["moved"] == .bool(true)))
        for node in nodes(in: call) { courier.tell(node: node, notice) }
        return .object([])
    }

    func answer(nodes call: JSONValue) -> JSONValue {
        let gone = nodes(in: call).filter(lostNodes.isGivenUp)
        return JSONValue(fields: ["gone": JSONValue(strings: gone.map { String($0) })])
    }

    private func nodes(in call: JSONValue) -> Set<UInt64> {
        Set(call.items("nodes").prefix(Self.namedNodesMax).compactMap { UInt64($0.string ?? "") })
    }
}
