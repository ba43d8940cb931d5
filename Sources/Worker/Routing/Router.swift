// Choice, waiting and failover for one client connection. `RouteMachine` decides; the router gathers its facts and carries out its decisions.
//
// A request goes to an agent of this worker, to a sibling or to another node. To reach a sibling, the client's socket moves there, or the
// request is relayed (`SiblingRelay`).

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoTransport

/// Places the requests of one client, one at a time.
final class Router {
    private let port: ProxyPort
    /// Set only while a request needs the router, because the client owns the router.
    #if !DEBUG
    @safe @exclusivity(unchecked)
    #endif
    private var client: (any RouterClient)?
    #if !DEBUG
    @safe @exclusivity(unchecked)
    #endif
    private(set) var route = Route()
    /// Whether this worker has served or relayed a request of the client.
    private var hasServed = false
    private var relays = SiblingRelay()
    private var login: LoginRoute?

    init(_ port: ProxyPort) { self.port = port }

    // MARK: From the client

    /// Forgets the previous request.
    func reset() { route = Route() }

    /// Asks the supervisor about a name, for a request that is not admitted yet. Returns false if there are too many questions.
    func lookUp(_ endpoint: Endpoint, for client: any RouterClient) -> Bool {
        self.client = client
        route.isSearching = port.ask(endpoint, for: self)
        return route.isSearching
    }

    /// Routes the request. One that is admitted again after a second search keeps its deadline.
    func start(_ request: Admitted, for client: any RouterClient) {
        self.client = client
        if route.admitted == nil {
            route.machine = RouteMachine(relaying: MoveCount.relaying(request.origin.moves), hop: request.origin.hop)
        }
        // The table may have forgotten the endpoint while a phase waited.
        let isCurrent = request.endpoint.isKnown || request.isUnknown
        route.admitted = (isCurrent ? request.endpoint : port.routes.endpoint(named: request.endpoint.name), request.origin)
        route.machine.restart(isAnswered: request.isUnknown)
        advance(.arrived)
    }

    /// The service has answered. `dedicated`: the connection on which the client has logged in.
    func answered(dedicated: HTTPUpstream? = nil) {
        if let place = route.servedBy?.place { port.agents.answered(place, route.admitted?.endpoint) }
        if let session = route.sticky.session, let endpoint = route.admitted?.endpoint, !endpoint.listeners.deadlines.isEmpty {
            endpoint.listeners.deadlines[session.agent] = nil
        }
        login = dedicated.map { LoginRoute($0, route, client: client?.clientAddress.ip) }
    }

    /// The service took the request and gave no answer.
    func dropped() {
        route.wasDropped = true
        if let place = route.servedBy?.place, let endpoint = route.admitted?.endpoint { port.agents.dropped(place, endpoint) }
    }

    func timeOver() { if route.opening == nil { advance(.timeOver) } else { unreached(504) } }

    /// The request is over.
    func finish() {
        stopWaiting()
        endService()
        if let node = route.nodes.waiting.take() { port.nodes.forget(self, at: node) }
        client = nil
    }

    /// The client has left this worker.
    func close() {
        finish()
        relays.closePairs()
        login = nil
    }

    // MARK: Decisions

    /// Tells the machine what happened, and does what it decides. Nothing else decides where a request goes.
    private func advance(_ event: RouteEvent) {
        guard let client, client.isRouting, let (known, origin) = route.admitted else { return }
        // While the request was elsewhere, the table may have replaced the endpoint with another of the same name.
        let endpoint = event == .arrived ? known : port.routes.endpoint(named: known.name)
        if endpoint !== known { route.admitted?.endpoint = endpoint }
        if route.machine.startsAfresh(event, at: port.context.loop.now) {
            route.nodes = NodeRoute()
            route.tried = []
            route.sticky.refusers = []
            if event == .timeOver { port.routes.doubt(endpoint) }
        }
        if endpoint.wasLostInDrain || hasTriedDrainingNode { route.isAfterDrain = true }
        let needs = client.needs
        var facts = facts(endpoint, needs, origin)
        facts.target = chooseTarget(after: event, endpoint, needs, origin, &facts)
        let decision = route.machine.next(event, facts, using: &port.routes.random)
        if case .stay = decision { return }
        stopWaiting()
        // A data connection or a chosen agent serves the request without a lookup. But only a watched endpoint's agents are cached.
        if !endpoint.isWatched || facts.needsTunnelCount, facts.isServedHere || facts.target.agent != nil { port.ask(endpoint, for: nil) }
        switch decision {
        case .stay: break
        case .serveHere:
            let choice = CarrierChoice(
                port: port, endpoint: endpoint, needs: needs, origin: origin, client: client.clientAddress,
                onlyAgent: facts.target.isListener ? route.chosen?.place : nil)
            serveHere(client, choice)
        case .followLogin: followLogin(client, origin)
        case .ask:
            client.limitRouting()
            if !port.ask(endpoint, for: self) { advance(.questionRefused) }
        case .move(let sibling): client.move(to: sibling)
        case .relay(let sibling): relay(client, origin, to: sibling, isStream: needs.becomesStream)
        case .sendToNode: sendToNode(client, endpoint, needs)
        case .waitForStream:
            wait(for: .stream, at: endpoint)
            client.limitRouting()
        case .waitForAgent(let lostAt, let until):
            endpoint.noteLoss(at: lostAt)
            waitForAgent(client, endpoint, until: until)
        case .waitForListener(let until): waitForAgent(client, endpoint, until: until)
        case .refuse(let refusal): client.refuse(refusal)
        }
    }

    /// A stopping node closes its port while the routes still name it.
    private var hasTriedDrainingNode: Bool {
        guard let id = route.nodes.tried.last else { return false }
        return port.nodes.all.contains { $0.id == id && $0.status == .draining }
    }

    private func facts(_ endpoint: Endpoint, _ needs: RouteNeeds, _ origin: Origin) -> RouteFacts {
        var facts = port.routes.facts(endpoint)
        facts.now = port.context.loop.now
        facts.reconnectWait = port.config.reconnectWait.time(isAfterDrain: route.isAfterDrain)
        facts.isInCluster = !port.nodes.isEmpty
        if route.nodes.isUnreachable, facts.lostAt == nil { facts.lostAt = port.nodes.lostAt(endpoint.remote) }
        // When this node ends, the agent comes back at another, if there is one.
        facts.isStaying = !port.admission.isDraining || facts.isInCluster
        facts.hasBody = needs.hasBody
        facts.canMove = needs.isMovable && origin.moves < MoveCount.movesMax && !needs.isRetry
        facts.isUnplaced = needs.isMovable && origin.moves == 0 && !hasServed
        facts.becomesStream = needs.becomesStream
        facts.areSilent = facts.isInCluster && port.agents.areAll(.silent, endpoint)
        if needs.sequel == .endpoint { dropLastResorts(from: &facts, endpoint) }
        return facts
    }

    /// Silent agents, and busy data connections without a session, would keep the request from a route's next endpoint.
    private func dropLastResorts(from facts: inout RouteFacts, _ endpoint: Endpoint) {
        if port.agents.areAll(.silent, endpoint) {
            facts.areUnhealthy = true
            route.unreachedStatus = 504
        }
        if facts.tunnels == 0, !facts.hasIdleData { facts.dataConnections = 0 }
    }

    /// Who should serve the request. If no agent is fit for it, this also sets `areUnhealthy`.
    private func chooseTarget(
        after event: RouteEvent, _ endpoint: Endpoint, _ needs: RouteNeeds, _ origin: Origin, _ facts: inout RouteFacts
    ) -> RouteTarget {
        if canFollowLogin(endpoint, needs) { return .login }
        if needs.isSticky {
            let routing = StickyRouting(
                port: port, endpoint: endpoint, needs: needs, origin: origin, isLocal: isLocal(origin), now: facts.now,
                isStaying: facts.isStaying, waitTime: ListenerSession.waitTime(isAfterDrain: route.isAfterDrain))
            if let site = routing.locateListener(after: event, &route, &facts) { return .listener(site) }
        }
        guard let agent = route.chooseAgent(port, endpoint, needs, isLocal: isLocal(origin), namesOnlyAgent: false, &facts) else {
            return .anyAgent
        }
        return .turn(agent)
    }

    /// Whether the client has logged in on an upstream connection that can take the request.
    private func canFollowLogin(_ endpoint: Endpoint, _ needs: RouteNeeds) -> Bool {
        guard login?.suits(endpoint, needs, client: client?.clientAddress.ip) == true else { return false }
        guard case .sibling(let sibling)? = login?.route.way else { return true }
        return port.siblings.isLinked(sibling)
    }

    /// A request that was relayed or has just moved came for an agent of this worker.
    private func isLocal(_ origin: Origin) -> Bool { origin.isRelayed || origin.moves > 0 && !hasServed && route.tried.isEmpty }

    private func followLogin(_ client: any RouterClient, _ origin: Origin) {
        guard let login else { return }
        if let node = login.route.nodes.current {
            route.nodes.waiting = node
            nodeConnected(login.upstream, node)
        } else if case .sibling(let sibling) = login.route.way {
            relay(client, origin, to: sibling, login: login.upstream)
        } else {
            beginService(by: login.route.servedBy, login.route.way)
            port.telemetry.upstreamRequest()
            route.agentChannel = login.upstream.channel
            client.send(toAgent: login.upstream, mayDecline: false)
        }
    }

    // MARK: This worker's agents

    private func serveHere(_ client: any RouterClient, _ choice: CarrierChoice) {
        let (endpoint, origin) = (choice.endpoint, choice.origin)
        // The agent may have come after the request passed its phases.
        if choice.needs.refusesOtherKinds, choice.isRawEndpoint { return client.refuse(.noAgent) }
        // Sharing out later clients, and failing over to another node, need to know who else has the endpoint.
        if endpoint.route == nil, !hasServed && origin.moves == 0 || !port.nodes.isEmpty { port.ask(endpoint, for: nil) }
        hasServed = true
        relays.closePairs()
        guard let carrier = choice.take(preferring: route.chosen, refusers: route.machine.wasUnreached ? route.tried : []) else {
            return advance(.noStream(mayOpen: choice.mayOpenLater))
        }
        beginService(by: carrier.agent, carrier.way)
        switch carrier.kind {
        case .exchange(let upstream):
            port.telemetry.upstreamRequest()
            route.agentChannel = upstream.channel
            client.send(toAgent: upstream, mayDecline: carrier.mayDecline)
            if origin.isRelayed, let sibling = origin.sibling { port.data.giveSpare(of: endpoint, to: sibling) }
        case .stream(let channel):
            // In a stream, the client could write our statement about the visitor itself (`Visit.prepareForAgent`).
            if carrier.agent.traits.checksVisitors {
                channel.abort()
                return tryAnother(502)
            }
            if choice.needs.needsStreamListener, !carrier.agent.isStreamListener {
                channel.abort()
                return tryAnother(403)
            }
            guard carrier.mayDecline else { return join(.init(channel: channel)) }
            route.opening = StreamOpening(channel, leavesTLS: carrier.leavesTLS) { [self] in opened($0) }
            client.limitRouting()
        }
    }

    private func opened(_ outcome: StreamOpening.Outcome) {
        route.opening = nil
        switch outcome {
        case .reached(let service):
            answered()
            if service.hasLeftTLS { port.telemetry.count(PortCounter.zeroCopy) }
            join(service)
        case .refused: unreached(502)
        case .lost:
            giveUpAgent()
            advance(.broke)
        }
    }

    private func join(_ service: StreamConnection.End) {
        port.telemetry.upstreamRequest()
        route.agentChannel = service.channel
        let client = client.take()
        client?.join(service)
    }

    private func beginService(by agent: ServingAgent?, _ way: RequestWay) {
        endService()
        route.way = way
        route.servedBy = agent
        if let place = agent?.place { port.agents.begin(place) }
    }

    private func endService() {
        route.agentChannel = nil
        if let opening = route.opening.take() { opening.cancel() }
        if let place = route.servedBy.take()?.place { port.agents.end(place) }
    }

    // MARK: Siblings

    private func relay(_ client: any RouterClient, _ origin: Origin, to sibling: UInt32, login: HTTPUpstream? = nil, isStream: Bool = false)
    {
        hasServed = true
        route.way = .sibling(sibling)
        let relayed = RelayedClient(peer: origin.peer, moves: MoveCount.next(origin.moves, isSecure: client.isSecure))
        guard let upstream = relays.connect(relayed, host: client.clientHost, to: sibling, login: login, isStream: isStream, port) else {
            return advance(.siblingUnreachable)
        }
        client.send(toSibling: upstream)
    }

    // MARK: Nodes

    private func sendToNode(_ client: any RouterClient, _ endpoint: Endpoint, _ needs: RouteNeeds) {
        guard route.nodes.mayTryAnother, let node = chooseNode(endpoint, needs) else { return advance(.nodesExhausted) }
        route.nodes.waiting = node
        var share: LinkShare { LinkShare(endpoint.name, port.hosts.places.map) }
        let isFresh = route.nodes.wantsFresh
        let hasOwnLink = client.isLongLived && port.nodes.connectStream(self, to: node, for: share, isFresh: isFresh)
        if !hasOwnLink { port.nodes.connect(self, to: node, for: share, isRepeatable: needs.isRepeatable, isFresh: isFresh) }
        if route.nodes.waiting != nil { client.limitRouting() }
    }

    private func chooseNode(_ endpoint: Endpoint, _ needs: RouteNeeds) -> PeerNode? {
        guard let session = route.sticky.session else { return port.nodes.choose(endpoint.remote, avoiding: route.nodes.tried) }
        return StickyRouting.node(for: session, endpoint, needs.affinity, tried: route.nodes.tried, port.nodes)
    }

    func nodeConnected(_ upstream: HTTPUpstream, _ node: PeerNode) {
        guard let client, client.isRouting, route.nodes.waiting === node else { return upstream.giveUp() }
        route.nodes.waiting = nil
        route.nodes.current = node
        route.nodes.isReused = upstream.isReused
        route.way = .node(node.id)
        port.telemetry.remoteRequest(node)
        OutgoingLink.beginExchange(on: upstream.channel)
        client.send(toNode: upstream)
    }

    /// No connection to the node could be made.
    func nodeFailed(_ node: PeerNode) {
        guard route.nodes.waiting === node else { return }
        route.nodes.waiting = nil
        route.nodes.tried.append(node.id)
        route.nodes.isUnreachable = true
        port.telemetry.retried()
        advance(.nodeUnreachable)
    }

    /// The node declined the request, or its connection broke before any answer.
    private func leave(_ node: PeerNode, _ endpoint: Endpoint, isBroken: Bool) {
        port.routes.doubt(endpoint)
        // A kept connection may have died while it was idle, which says nothing about the node.
        if isBroken, route.nodes.isReused, !route.nodes.wantsFresh {
            route.nodes.wantsFresh = true
            return advance(.broke)
        }
        route.nodes.tried.append(node.id)
        if isBroken { route.nodes.isUnreachable = true } else { route.nodes.declines += 1 }
        advance(.nodeDeclined)
    }

    // MARK: Failover

    /// The upstream has answered nothing. Returns whether the request is routed again.
    func failed(_ failure: UpstreamFailure, attempts: Int) -> Bool {
        guard let endpoint = route.admitted?.endpoint else { return false }
        if case .unreached(let status) = failure {
            unreached(status)
            return true
        }
        if case .dropped = failure {
            dropped()
            tryAnother(502)
            return true
        }
        if route.sticky.triesAgentAgain() { endService() } else { giveUpAgent() }
        var isBroken = false
        if case .broke(let isRepeatable, let stale) = failure {
            isBroken = true
            if let stale = stale as? DataUpstream { endpoint.data?.wasStale(stale) }
            guard isRepeatable else {
                port.telemetry.upstreamError()
                return false
            }
        }
        port.telemetry.retried()
        if let node = route.nodes.current.take() {
            leave(node, endpoint, isBroken: isBroken)
        } else {
            if !isBroken, attempts < RouteMachine.declinesMax { port.routes.changed(endpoint.name) }
            advance(isBroken ? .broke : .siblingDeclined)
        }
        return true
    }

    /// The agent could not reach its service. Others may reach theirs.
    private func unreached(_ status: Int) {
        if let place = route.servedBy?.place, let endpoint = route.admitted?.endpoint {
            port.agents.failed(place, endpoint)
            port.telemetry.unreached()
        }
        tryAnother(status)
    }

    /// `status`: for the client, if no other agent serves the request.
    private func tryAnother(_ status: Int) {
        giveUpAgent()
        port.telemetry.retried()
        route.unreachedStatus = status
        if let node = route.nodes.current.take() {
            route.nodes.tried.append(node.id)
            route.sticky.refusers.append(node.id)
        }
        advance(.unreached)
    }

    /// The agent that had the request does not get it again.
    private func giveUpAgent() {
        if var place = route.servedBy?.place ?? route.chosen?.place, route.nodes.current == nil {
            // An agent that has refused before stood in for the chosen one. Unless that one counts as tried now, the retries never end.
            if route.machine.wasUnreached, route.tried.contains(place), let chosen = route.chosen { place = chosen.place }
            route.tried.append(place)
        }
        endService()
    }

    // MARK: Waiting

    /// Queues the request at the endpoint. `goOn` follows.
    func wait(for reason: WaitReason, at endpoint: Endpoint) {
        stopWaiting()
        endpoint.waiting.add(self, for: reason)
        route.waitsAt = endpoint
    }

    private func waitForAgent(_ client: any RouterClient, _ endpoint: Endpoint, until deadline: Instant) {
        let held = client.keptBytes
        guard port.waitingRoom.enter(holding: held) else {
            port.telemetry.parkRefused()
            return advance(.waitRefused)
        }
        wait(for: .agent, at: endpoint)
        route.heldBytes = held
        port.telemetry.parked()
        client.limitRouting(until: deadline)
    }

    /// A body usually comes after its head, so a waiting request needs room for it too.
    func clientKeptMore() {
        guard let held = route.heldBytes, let now = client?.keptBytes else { return }
        guard !port.waitingRoom.grow(by: now - held) else { return route.heldBytes = now }
        stopWaiting()
        port.telemetry.parkRefused()
        advance(.waitRefused)
    }

    /// The endpoint has taken the request out of its queue.
    func goOn(_ reason: WaitReason) {
        route.waitsAt = nil
        stopWaiting()
        guard let client, client.isRouting else { return }
        switch reason {
        case .answer: if exchange(&route.isSearching, with: false) { client.lookedUp() } else { advance(.routesKnown) }
        case .stream: advance(.streamMayOpen)
        case .agent: advance(.agentMayBeBack)
        case .connection: break
        }
    }

    private func stopWaiting() {
        route.waitsAt.take()?.waiting.remove(self)
        guard let held = route.heldBytes.take() else { return }
        port.waitingRoom.leave(holding: held)
        // A wait for an agent has its own deadline, which may be later than the routing timeout.
        client?.restartRoutingTime()
    }
}
