// Gathers the facts for `ListenerChoice`, and turns its outcome into a step of the `RouteMachine` (docs/dev/affinity.md).

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoServerSettings

/// Where a request goes whose endpoint has affinity and several listeners.
enum StickyStep: Equatable, Sendable {
    /// The list of listeners is out of date.
    case ask
    /// To one of this node's sessions.
    case here
    case node
    /// Its listener may be back by then.
    case wait(until: Instant)
    /// Its listener has just left this node, so the sender must look again.
    case decline
    /// No session in the list can have it.
    case nowhere
}

/// What a worker knows about the listeners of one endpoint.
struct EndpointListeners {
    /// From the supervisor's last answer; nil if there is no choice.
    var list: ListenerList? {
        didSet {
            if !deadlines.isEmpty { deadlines = deadlines.filter { agent, _ in list?.sessions.contains { $0.agent == agent } == true } }
        }
    }
    /// Until when requests wait for each missing session. They share the time, so that a client waits only once.
    var deadlines: [UInt64: Instant] = [:]
}

/// The state of one such request.
struct StickyRoute {
    /// The session that it is meant for.
    var session: ListenerSession?
    /// The nodes that have answered that their services can't take it.
    var refusers: [String] = []
    /// It waits for no listener beyond this time.
    var patience = Instant.never
    /// Set for a relayed request with a body, which can't go back to its sibling.
    var isStranded = false
    private var breaks = 0

    /// A closed connection or a moving session is no reason to give the client another replica, unless it keeps happening.
    mutating func triesAgentAgain() -> Bool {
        guard session != nil, breaks < 2 else { return false }
        breaks += 1
        return true
    }
}

/// One decision about one request.
struct StickyRouting {
    let port: ProxyPort
    let endpoint: Endpoint
    let list: ListenerList
    let needs: RouteNeeds
    let origin: Origin
    let facts: RouteFacts
    /// How long requests wait for a session that is not where the list says.
    let waitTime: Duration

    private func choice(_ route: borrowing Route) -> ListenerChoice {
        ListenerChoice(
            list: list, affinity: needs.affinity, isForwarded: origin.isOurs && !route.sticky.isStranded,
            mayWait: facts.isStaying && facts.now < route.sticky.patience, now: facts.now)
    }

    /// Whether only this worker's agents count. `isLocal`: the request came here for one of them.
    func staysAtWorker(_ route: borrowing Route, isLocal: Bool) -> Bool {
        guard origin.isRelayed else { return isLocal && needs.affinity == .none && !endpoint.tunnels.isEmpty }
        if route.machine.relaying == .last { return true }
        // The session may have gone to another worker while the request was on its way.
        return !endpoint.tunnels.isEmpty && !port.data.succession.isRetiring && !choice(route).hasFreshDeparture
    }

    /// Nil if the list does not decide. `skipsThisNode`: none of its agents can have the request.
    func step(_ route: inout Route, skipsThisNode: Bool) -> StickyStep? {
        let choice = choice(route)
        guard choice.isDecisive else { return nil }
        let outcome = choice.choose { session in
            guard let node = session.node else { return skipsThisNode ? .failed : state(ofLocal: session) }
            return state(of: session, at: node, route.nodes, refusers: route.sticky.refusers)
        }
        switch outcome {
        case .none: return .nowhere
        case .use(let session):
            if origin.hop != .none, sendsBack(session) { return .decline }
            route.sticky.session = session
            return session.node == nil ? .here : .node
        case .wait(let session):
            let deadline = session.departure?.deadline ?? beginWait(for: session)
            if !choice.isForwarded {
                route.sticky.patience = min(route.sticky.patience, facts.now + ListenerSession.waitTime(isAfterDrain: true))
                return .wait(until: min(deadline, route.sticky.patience))
            }
            guard needs.hasBody, origin.hop == .none else { return .decline }
            route.sticky.isStranded = true
            return step(&route, skipsThisNode: skipsThisNode)
        }
    }

    /// The node of that session. A client that belongs to no listener yet may go to any.
    static func node(for session: ListenerSession, _ endpoint: Endpoint, _ affinity: Affinity, tried: [String], _ nodes: NodeTable)
        -> PeerNode?
    {
        if affinity.weight(of: session.agent, listener: session.listener) > 0 { return session.node.flatMap(nodes.node) }
        let open = (endpoint.listeners.list?.sessions ?? []).filter { $0.departure == nil }
        return nodes.choose(open.compactMap(\.node).map { RemoteEntry(node: $0, listeners: 1) }, avoiding: tried)
    }

    /// Silence is not gossiped, so the node that sent the request must be told to try another replica.
    private func sendsBack(_ session: ListenerSession) -> Bool {
        guard session.node == nil, state(ofLocal: session) == .silent else { return false }
        return list.sessions.contains { $0.node != nil && $0.departure == nil }
    }

    private func state(ofLocal session: ListenerSession) -> SessionState {
        guard let traits = port.agents.traits(ofServing: session.agent, endpoint, isLinked: port.siblings.isLinked) else {
            return missing(session)
        }
        if traits.contains(.silent) { return .silent }
        return traits.contains(.unhealthy) ? .ready : .near
    }

    private func state(of session: ListenerSession, at id: String, _ route: borrowing NodeRoute, refusers: [String]) -> SessionState {
        if refusers.contains(id) || !route.mayTryAnother { return .failed }
        guard let node = port.nodes.node(id), node.address != nil, !route.tried.contains(id) else { return missing(session) }
        if let lostAt = port.nodes.unreachableSince(node) { return facts.now < lostAt + waitTime ? missing(session) : .failed }
        guard port.nodes.doubts(node) else { return .ready }
        return missing(session) == .failed ? .failed : .doubtful
    }

    private func missing(_ session: ListenerSession) -> SessionState {
        facts.now < endpoint.listeners.deadlines[session.agent] ?? facts.now + waitTime ? .missing : .failed
    }

    private func beginWait(for session: ListenerSession) -> Instant {
        let deadline = endpoint.listeners.deadlines[session.agent] ?? facts.now + waitTime
        endpoint.listeners.deadlines[session.agent] = deadline
        return deadline
    }
}
