// Finds a sticky client's listener with `ListenerChoice`. The `RouteMachine` learns only where it is (docs/dev/affinity.md).

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoServerSettings
import PikoTransport

/// What a worker knows about the listeners of one endpoint.
struct EndpointListeners {
    /// From the supervisor's last answer; nil if there is no choice.
    var list: ListenerList? {
        didSet {
            if !deadlines.isEmpty { deadlines = deadlines.filter { agent, _ in list?.sessions.contains { $0.agent == agent } == true } }
        }
    }
    /// How long requests wait for each missing session. They share the time, so that a client waits only once.
    var deadlines: [UInt64: ListenerSession.Disconnect] = [:]
}

/// The state of one request for an endpoint with affinity.
struct StickyRoute {
    /// The session that it is meant for.
    var session: ListenerSession?
    /// The nodes that have answered that their services can't take it.
    var refusers: [String] = []
    /// It waits for no listener beyond this time.
    var waitDeadline = Instant.never
    /// `proxy.reconnect_wait` extends none of its waits beyond this time.
    var longWaitDeadline = Instant.never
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

/// One search for the listener of one request.
struct StickyRouting {
    let port: ProxyPort
    let endpoint: Endpoint
    let needs: RouteNeeds
    let origin: Origin
    /// Whether the request came here for an agent of this worker.
    let isLocal: Bool
    let now: Instant
    let isStaying: Bool
    /// How long requests wait at least for a session that is not where the list says.
    let waitTime: Duration

    /// Nil if the request is routed as without affinity, because there is only one listener or the list does not decide.
    func locateListener(after event: RouteEvent, _ route: inout Route, _ facts: inout RouteFacts) -> ListenerSite? {
        route.sticky.session = nil
        if event == .waitRefused { route.sticky.waitDeadline = now }
        if endpoint.route == nil, needsCurrentList(after: event, route) { return .unknown }
        guard let list = endpoint.listeners.list, choice(list, route).isDecisive else { return nil }

        let elsewhere = siteElsewhere(list, &route, skipsThisNode: false)
        let stays = elsewhere == nil && staysAtWorker(list, route)
        // A mark that nobody takes would count as its agent's load for good.
        if isLocal, !stays { _ = port.agents.takeMark(endpoint) }
        if let elsewhere {
            route.chosen = nil
            return elsewhere
        }
        if let agent = route.chooseAgent(port, endpoint, needs, isLocal: stays, namesOnlyAgent: true, &facts) { return .agent(agent) }
        route.sticky.session = nil
        return siteElsewhere(list, &route, skipsThisNode: true) ?? .nowhere
    }

    /// Even a worker that could serve the request must know whether the client's listener is elsewhere.
    private func needsCurrentList(after event: RouteEvent, _ route: borrowing Route) -> Bool {
        switch event {
        case .routesKnown, .questionRefused: false
        case .arrived: !route.machine.isAnswered
        case .agentMayBeBack: true
        default: endpoint.listeners.list != nil
        }
    }

    private func choice(_ list: ListenerList, _ route: borrowing Route) -> ListenerChoice {
        let isForwarded = origin.isOurs && !route.sticky.isStranded
        // The sender of a forwarded request may have stopped waiting, and must be able to fail over to this node.
        let waitsLong = !isForwarded && now < route.sticky.longWaitDeadline
        return ListenerChoice(
            list: list, affinity: needs.affinity, isForwarded: isForwarded, mayWait: isStaying && now < route.sticky.waitDeadline,
            now: now, longWait: waitsLong ? longWait : .zero)
    }

    /// `proxy.reconnect_wait`, or zero if it asks for no more than the usual wait.
    private var longWait: Duration {
        let wait = port.config.reconnectWait.usual
        return wait > ListenerSession.waitTime(isAfterDrain: false) ? wait : .zero
    }

    /// Starts the request's own time limits. It fails over before `proxy.timeout`, because a sibling that relays it would answer 504.
    private func limitWaiting(_ sticky: inout StickyRoute) {
        let timeout = port.context.settings.routingTimeout
        let longest = timeout == .zero ? longWait : min(longWait, timeout - timeout / 10)
        sticky.longWaitDeadline = min(sticky.longWaitDeadline, now + longest)
        sticky.waitDeadline = min(sticky.waitDeadline, now + max(longest, ListenerSession.waitTime(isAfterDrain: true)))
    }

    /// Whether only this worker's agents count.
    private func staysAtWorker(_ list: ListenerList, _ route: borrowing Route) -> Bool {
        guard origin.isRelayed else { return isLocal && needs.affinity == .none && !endpoint.tunnels.isEmpty }
        if route.machine.relaying == .last { return true }
        // The session may have gone to another worker while the request was on its way.
        return !endpoint.tunnels.isEmpty && !port.data.handover.isRetiring && !choice(list, route).hasFreshDisconnect
    }

    /// Nil if the best session is at this node. `skipsThisNode`: none of this node's agents can take the request.
    private func siteElsewhere(_ list: ListenerList, _ route: inout Route, skipsThisNode: Bool) -> ListenerSite? {
        let choice = choice(list, route)
        let outcome = choice.choose { session in
            guard let node = session.node else { return skipsThisNode ? .failed : state(ofLocal: session, longWait: choice.longWait) }
            return state(of: session, at: node, route.nodes, refusers: route.sticky.refusers, longWait: choice.longWait)
        }
        switch outcome {
        case .none: return .nowhere
        case .use(let session):
            if origin.hop != .none, sendsBack(session, list) { return .notHere }
            route.sticky.session = session
            return session.node == nil ? nil : .otherNode
        case .wait(let session):
            let absence = session.disconnect ?? beginWait(for: session)
            if !choice.isForwarded {
                limitWaiting(&route.sticky)
                return .reconnecting(until: min(absence.end(ofWait: choice.longWait), route.sticky.waitDeadline))
            }
            guard needs.hasBody, origin.hop == .none else { return .notHere }
            route.sticky.isStranded = true
            return siteElsewhere(list, &route, skipsThisNode: skipsThisNode)
        }
    }

    /// The node of that session. A client that belongs to no listener yet may go to any.
    static func node(for session: ListenerSession, _ endpoint: Endpoint, _ affinity: Affinity, tried: [String], _ nodes: NodeTable)
        -> PeerNode?
    {
        if affinity.weight(of: session.agent, listener: session.listener) > 0 { return session.node.flatMap(nodes.node) }
        let open = (endpoint.listeners.list?.sessions ?? []).filter { $0.disconnect == nil }
        return nodes.choose(open.compactMap(\.node).map { RemoteEntry(node: $0, listeners: 1) }, avoiding: tried)
    }

    /// Silence is not gossiped, so the node that sent the request must be told to try another replica.
    private func sendsBack(_ session: ListenerSession, _ list: ListenerList) -> Bool {
        guard session.node == nil, state(ofLocal: session, longWait: .zero) == .silent else { return false }
        return list.sessions.contains { $0.node != nil && $0.disconnect == nil }
    }

    private func state(ofLocal session: ListenerSession, longWait: Duration) -> SessionState {
        guard let traits = port.agents.traits(ofServing: session.agent, endpoint, isLinked: port.siblings.isLinked) else {
            return missing(session, longWait)
        }
        if traits.contains(.silent) {
            // A broken link often closes no connection.
            let isAwaited = longWait > .zero && missing(session, longWait) == .missing
            return isAwaited ? .missing : .silent
        }
        return traits.contains(.unhealthy) ? .ready : .near
    }

    private func state(of session: ListenerSession, at id: String, _ route: borrowing NodeRoute, refusers: [String], longWait: Duration)
        -> SessionState
    {
        if refusers.contains(id) || !route.mayTryAnother { return .failed }
        guard let node = port.nodes.node(id), node.address != nil, !route.tried.contains(id) else { return missing(session, longWait) }
        if let lostAt = port.nodes.unreachableSince(node) {
            return now < lostAt + max(waitTime, longWait) ? missing(session, longWait) : .failed
        }
        guard port.nodes.doubts(node) else { return .ready }
        return missing(session, longWait) == .failed ? .failed : .suspect
    }

    private func missing(_ session: ListenerSession, _ longWait: Duration) -> SessionState {
        guard let absence = endpoint.listeners.deadlines[session.agent] else { return .missing }
        return now < absence.end(ofWait: longWait) ? .missing : .failed
    }

    private func beginWait(for session: ListenerSession) -> ListenerSession.Disconnect {
        let absence = endpoint.listeners.deadlines[session.agent] ?? ListenerSession.Disconnect(at: now, deadline: now + waitTime)
        endpoint.listeners.deadlines[session.agent] = absence
        return absence
    }
}
