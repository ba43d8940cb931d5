// A client on the proxy port. Each of its requests goes through four steps: which endpoint it is for and whether it may (in
// ProxyConnection+Endpoint.swift), where it goes (`advance`, which asks the request's `RouteMachine`), serving it here
// (ProxyConnection+Serving.swift), by a sibling worker (ProxyConnection+Siblings.swift) or by another node (ProxyConnection+Nodes.swift), and
// its end.
//
// An idle data connection of this worker serves it, or a stream of a session here. If only siblings have tunnels, the client's socket
// moves to one of them, with every byte that was read and not served. A connection that has moved twice stays where it is, and its
// requests are relayed: the sibling gets them over a socket pair and serves them as any plain client's, from its own tunnels only, so
// that a request never circles.
//
// Clients of an endpoint whose agents open data connections do not move: those connections come to every worker. Until they
// do, requests are relayed, and the sibling gives one of its idle data connections along.

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoTransport
import PikoWire

/// One client connection of the proxy port.
final class ProxyConnection: HTTPConnection, TrackedConnection {
    let port: ProxyPort
    let peer: PeerAddress
    /// How often the connection has moved between workers.
    let moves: UInt8
    /// Whether a sibling relays to us: then only our own tunnels serve it, and the sibling counts and logs its requests.
    let isRelayed: Bool
    /// The sibling that it came from.
    let sibling: UInt32?
    /// The HTTP/2 connection whose streams it serves; nil: the client speaks HTTP/1.
    var http2: (client: HTTP2Client, stream: HTTP2Channel)?
    /// The request at hand, or the last one.
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    var request = ProxyRequest()
    /// Whether a request was served here, or by a relay.
    var hasServed = false
    /// Until when the connection has used up its refusals.
    var refusalsPaidUntil = Instant(nanoseconds: 0)
    /// Where the connection moves.
    var destination: UInt32?
    /// Connections to siblings that relay this client's requests.
    var relays: [UInt32: HTTPUpstream] = [:]
    private var login: LoginRoute?
    let listener = ListenerKind.proxy
    var trackedIndex = -1
    /// The response's head, kept for the access log.
    var responseHead = Head()
    var responseBytes = ByteBuffer()

    init(_ port: ProxyPort, _ arrival: Arrival, channel: Channel, input: consuming ByteBuffer) {
        self.port = port
        peer = arrival.peer
        sibling = arrival.sibling
        moves = arrival.moves
        isRelayed = RelayMark.isRelayed(moves)
        super.init(
            port.context, channel: channel, clientHost: arrival.peer.hostText,
            isFromOurs: isRelayed || !port.nodes.isEmpty && port.nodes.isMember(arrival.peer), input: input)
        isSecure = channel is TLSChannel || RelayMark.isSecure(moves)
    }

    override func prefaceArrived() -> Bool {
        // Over TLS, only ALPN starts HTTP/2 (RFC 9113 section 3.3).
        guard !isRelayed, (channel as? TLSChannel)?.agreedOnHTTP2 ?? !port.config.http2.isDisabled else { return false }
        var early = ByteBuffer()
        let client = HTTP2Client(port, over: takeOver(leftover: &early), peer: peer)
        port.connections.track(client)
        port.connections.untrack(self, isOpen: true)
        client.start(early: early.span)
        return true
    }

    /// A balancer may put the requests of many clients on one HTTP/2 connection.
    override var servesOneClient: Bool { comesFromOurs ? super.servesOneClient : http2 == nil }

    // MARK: The way of a request

    override func requestArrived() {
        if !isRelayed { port.telemetry.requestStarted() }
        // The list of trusted proxies may have changed.
        forwarding = port.entrances.forwarding(from: peer)
        let before = request.endpoint
        request = ProxyRequest()
        request.machine = RouteMachine(relaying: RelayMark.relaying(moves))
        comesFromOurs = isRelayed
        do throws(HTTPError) {
            guard head.method != .connect else { throw HTTPError(status: 501, reason: "CONNECT is not supported") }
            if try !findEndpoint(lastOne: before) { return }
        } catch {
            refuseClient(error)
            return
        }
        if !waitsForPace() { advance(.arrived) }
    }

    /// Tells the request's machine what happened, and does what it decides. Nothing else decides where a request goes.
    func advance(_ event: RouteEvent) {
        guard isRouting, request.endpoint != nil else { return }
        if event == .arrived, answersInPlaceOfService() { return }
        // The table may have forgotten the endpoint, and made another of the name, while the request was elsewhere.
        if event != .arrived, let known = request.endpoint { request.endpoint = port.routes.endpoint(named: known.name) }
        guard let endpoint = request.endpoint else { return }
        let now = context.loop.now
        if request.machine.startsAfresh(event, at: now) {
            request.nodes = NodeRoute()
            request.tried = []
            if event == .timeOver { port.routes.doubt(endpoint) }
        }
        let decision = request.machine.next(event, facts(endpoint), using: &port.routes.random)
        if decision == .stay { return }
        stopWaiting()
        carryOut(decision, endpoint)
    }

    private func facts(_ endpoint: Endpoint) -> RouteFacts {
        var facts = port.routes.facts(endpoint)
        facts.now = context.loop.now
        facts.hasLogin = summary.attempts == 0 && login?.suits(request) == true
        if facts.hasLogin { return facts }
        facts.reconnectWait = port.config.reconnectWait
        facts.isInCluster = !port.nodes.isEmpty
        // When this node ends, the agent comes back at another, if there is one.
        facts.isStaying = !port.admission.isDraining || facts.isInCluster
        facts.hasBody = hasBodyToSend
        // A sibling that gets the client itself would search for the endpoint's name as well, and an older one would not find it.
        let isMovable = canMove && !request.naming.isRenamed
        facts.canMove = isMovable && moves < RelayMark.movesMax && summary.attempts == 0
        facts.isUnplaced = isMovable && moves == 0 && !hasServed
        facts.becomesStream = request.isTCP || head.upgradePresent
        let needsGRPC = head.isGRPC && withHeadBytes { Direct.names(head, $0, .xPikoTransport, GRPC.offer) }
        let unfit = needsGRPC ? port.agents.withoutGRPC(endpoint) : []
        // Who moved here, or is relayed, came for an agent of this worker.
        request.agent = port.agents.choose(
            endpoint, tried: unfit.isEmpty ? request.tried : request.tried + unfit,
            isLocal: isRelayed || moves > 0 && !hasServed && request.tried.isEmpty, affinity: affinity, isLinked: port.siblings.isLinked)
        if let agent = request.agent { facts.agent = agent.worker.map { .at(worker: $0, isDirect: agent.traits.contains(.direct)) } ?? .here }
        facts.areSilent = facts.isInCluster && port.agents.areAll(.silent, endpoint)
        if request.agent == nil, port.agents.areAll(.unhealthy, endpoint) {
            facts.areUnhealthy = true
            request.unreachedStatus = 503
        } else if request.agent == nil, !unfit.isEmpty {
            facts.areUnhealthy = true
            if unfit.count == port.agents.agents(of: endpoint).count { request.unreachedStatus = 501 }
        }
        return facts
    }

    /// Whether the client belongs to one of the agents.
    private var affinity: Affinity {
        guard port.config.affinity != .off else { return .none }
        return withHeadBytes { bytes in Affinity(port.config.affinity, head, bytes, client: clientAddress) }
    }

    private func carryOut(_ decision: RouteDecision, _ endpoint: Endpoint) {
        switch decision {
        case .stay: break
        case .serveHere:
            // Where else it is served must be known before it can be shared out, or fail over to another node.
            if endpoint.route == nil, !hasServed && moves == 0 || !port.nodes.isEmpty { port.ask(endpoint, for: nil) }
            serveHere(endpoint)
        case .followLogin: login?.follow(self, to: endpoint)
        case .ask:
            limitRouting()
            if !port.ask(endpoint, for: self) { advance(.questionRefused) }
        case .move(let sibling):
            destination = sibling
            port.telemetry.requestMoved()
            moveAway()
        case .relay(let sibling): relay(to: sibling)
        case .sendToNode: serveAtNode(endpoint)
        case .waitForStream:
            wait(for: .stream, at: endpoint)
            limitRouting()
        case .waitForAgent(let lostAt, let until):
            endpoint.noteLoss(at: lostAt)
            waitForAgent(endpoint, until: until)
        case .refuse(let refusal): refuse(refusal)
        }
    }

    /// Nobody serves the request.
    func refuse(_ refusal: RouteRefusal) {
        switch refusal {
        case .noAgent:
            if findsMeantAgain() { return }
            port.telemetry.withoutUpstream()
            let cause: FailureCause = request.naming.refusal != nil ? .ambiguousEndpoint : request.nodes.isUnreachable ? .nodeUnreachable : .noAgent
            respondError(status: 502, "no available upstreams", cause: cause)
        case .timedOut:
            let waitsForNode = request.nodes.waiting != nil
            forgetNodes()
            respondError(status: 504, "upstream timeout", cause: waitsForNode ? .nodeUnreachable : .agentBusy)
        case .unreached:
            let status = request.unreachedStatus
            let (text, cause): (StaticString, FailureCause) =
                switch status {
                case 501: (FailureCause.noGRPC.text, .noGRPC)
                case 503: ("no healthy upstream", .serviceUnhealthy)
                case 504: ("upstream timeout", .serviceTimeout)
                default: ("upstream unreachable", .serviceUnreachable)
                }
            // Whoever sent the request may know others.
            if comesFromOurs {
                respondUnreached(status: status, text, cause: cause)
            } else {
                respondError(status: status, text, by: .service, cause: cause)
            }
        case .backToSibling: decline()
        case .backToNode:
            request.isDeclined = true
            port.telemetry.nodeRequestDeclined()
            declineForNode()
        }
    }

    /// Answers a request whose Max-Forwards says that it ends here.
    private func answersInPlaceOfService() -> Bool {
        guard !isRelayed, !request.isFromNode, withHeadBytes({ MaxForwards.isSpent(head, $0) }) else { return false }
        let status = MaxForwards.status(for: head.method)
        if status == 200 {
            respond(status: status, contentType: "text/plain", body: Span())
        } else {
            respondError(status: status, "Max-Forwards: 0 ends this request here")
        }
        return true
    }

    // MARK: Waiting

    /// The request waits for that at the endpoint; `goOn` follows.
    func wait(for reason: WaitReason, at endpoint: Endpoint) {
        stopWaiting()
        endpoint.waiting.add(self, for: reason)
        request.waitsAt = endpoint
    }

    private func waitForAgent(_ endpoint: Endpoint, until deadline: Instant) {
        let held = keptBytes
        guard port.waitingRoom.enter(holding: held) else {
            port.telemetry.parkRefused()
            return advance(.waitRefused)
        }
        wait(for: .agent, at: endpoint)
        request.heldBytes = held
        port.telemetry.parked()
        limitRouting(until: deadline)
    }

    /// What the request waited for is there, or may be; it is in no list any more.
    func goOn(_ reason: WaitReason) {
        request.waitsAt = nil
        stopWaiting()
        guard isRouting else { return }
        switch reason {
        case .answer: if request.naming.isOpen { findMeant() } else { advance(.routesKnown) }
        case .stream: advance(.streamMayOpen)
        case .agent: advance(.agentMayBeBack)
        case .connection: break
        }
    }

    private func stopWaiting() {
        request.waitsAt?.waiting.remove(self)
        request.waitsAt = nil
        if let held = request.heldBytes { port.waitingRoom.leave(holding: held) }
        request.heldBytes = nil
    }

    override func routingTimedOut() {
        if let step = request.delayed { return endDelay(step) }
        guard let opening = request.opening, let endpoint = request.endpoint else { return advance(.timeOver) }
        opening.cancel()
        request.opening = nil
        unreached(endpoint, 504)
    }

    // MARK: What served it, and did not

    override func upstreamFailed(_ failure: UpstreamFailure) -> Bool {
        guard let endpoint = request.endpoint else { return false }
        if case .unreached(let status) = failure {
            unreached(endpoint, status)
            return true
        }
        giveUpAgent()
        if case .broke(let isRepeatable, let stale) = failure {
            if let stale = stale as? DataUpstream { endpoint.data?.wasStale(stale) }
            guard isRepeatable else {
                port.telemetry.upstreamError()
                return false
            }
        }
        port.telemetry.retried()
        if let node = request.nodes.current {
            if case .declined = failure { nodeDeclined(node) } else { nodeBroke(node) }
            return true
        }
        if case .declined = failure {
            if summary.attempts < RouteMachine.declinesMax { port.routes.changed(endpoint.name) }
            advance(.siblingDeclined)
        } else {
            advance(.broke)
        }
        return true
    }

    /// The agent that had the request does not get it again.
    func giveUpAgent() {
        if let agent = request.servedBy ?? request.agent?.place, request.nodes.current == nil { request.tried.append(agent) }
        endService()
    }

    /// The agent could not reach its service. Others may reach theirs.
    func unreached(_ endpoint: Endpoint, _ status: Int) {
        if let agent = request.servedBy {
            port.agents.failed(agent, endpoint)
            port.telemetry.unreached()
        }
        giveUpAgent()
        port.telemetry.retried()
        request.unreachedStatus = status
        if let node = request.nodes.current {
            request.nodes.current = nil
            request.nodes.tried.append(node.id)
        }
        advance(.unreached)
    }

    /// The agent serves the request from now on.
    func beginService(by agent: AgentPlace?) {
        endService()
        request.servedBy = agent
        if let agent { port.agents.begin(agent) }
    }

    func endService() {
        request.opening?.cancel()
        request.opening = nil
        if let agent = request.servedBy { port.agents.end(agent) }
        request.servedBy = nil
    }

    // MARK: Ends

    override func movedAway(descriptor: consuming OwnedDescriptor, input: Span<UInt8>) { moved(descriptor, input) }

    override func willRespond(status: Int, head: borrowing Head, bytes: Span<UInt8>) {
        if summary.firstByte != nil { login = dedicated.map { LoginRoute($0, request) } }
        if ConnectionLogin.isContinued(head, bytes) { http2?.stream.requireHTTP1() }
        // Not an answer of ours in its place.
        if summary.firstByte != nil, let agent = request.servedBy {
            port.agents.answered(agent, request.endpoint)
            responseFields = affinity.setCookie(port.config.affinity, agent: agent.agent, isSecure: isSecure)
        }
        responseBytes.removeAll()
        guard port.telemetry.accessLog.keepsResponses, !isRelayed else { return }
        responseHead = copy head
        responseBytes.append(bytes)
    }

    override func willRefuse(_ error: HTTPError) {
        http2?.stream.endCall(GRPCFailure(httpStatus: error.status, reason: error.reason, cause: error.cause))
    }

    override func happened(_ event: HTTPEvent) {
        switch event {
        case .headRefused: if !isRelayed { port.telemetry.headRefused() }
        case .bodyTooSlow: port.telemetry.requestTooSlow()
        case .becameStream: port.connections.relayOpened()
        }
    }

    /// Whose traffic it is: that of a request from another node is counted there.
    var countedEndpoint: Endpoint? { request.isFromNode ? nil : request.endpoint }

    override func exchangeFinished() {
        if summary.wasCut, let cause = summary.failure { http2?.stream.endCall(GRPCFailure(cause)) }
        stopWaiting()
        endService()
        giveBackDrawn()
        warnOfRefusedResponse()
        if summary.wasUpgraded { port.connections.relayClosed() }
        if isRelayed { return }
        // A request without a response is not in this node's total, so it must not be subtracted from it.
        if request.isFromNode, request.isDeclined || summary.status != 0 {
            port.telemetry.nodeRequest(status: request.isDeclined ? 0 : summary.status)
        }
        if request.isDeclined {
            // The node that sent it counts it.
            port.telemetry.requestMoved()
            return
        }
        if !request.isFromNode, let cause = summary.failure { port.telemetry.requestFailed(cause, request.endpoint) { failureExample } }
        port.telemetry.requestFinished(head, summary, countedEndpoint, trace, counted: request.counted)
        request.counted = .all
        logExchange()
    }

    override func connectionClosed() {
        endService()
        giveBackDrawn()
        stopWaiting()
        forgetNodes()
        closeRelays()
        port.connections.untrack(self, isOpen: http2 != nil)
    }
}
