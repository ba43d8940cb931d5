// An HTTP client of the proxy port. Each request passes its `RequestPhases`, then the `Router` places it. This class turns their outcomes
// into HTTP: a forwarded request, an upgrade or an error.

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTransport
import PikoWire

/// One client connection of the proxy port.
final class ProxyConnection: HTTPConnection, TrackedConnection, EndpointClient, RouterClient {
    /// What follows a delay.
    private enum Delayed {
        case phases
        case refusal(HTTPError)
    }

    let port: ProxyPort
    let router: Router
    let listener = ListenerKind.proxy
    var trackedIndex = -1
    /// The HTTP/2 connection whose streams it serves; nil: the client speaks HTTP/1.
    var http2: (client: HTTP2Client, stream: HTTP2Channel)?
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    private(set) var request: RequestPhases
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    var load = ConnectionLoad()
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    private var visitMark = LastVisit()
    private var report = ExchangeReport()
    private var refusals = RefusalBudget()
    private var delayed: Delayed?
    /// The sibling to which the socket is moving; nil: any worker of the next generation.
    private var destination: UInt32?

    init(_ port: ProxyPort, _ arrival: Arrival, channel: Channel, input: consuming ByteBuffer) {
        self.port = port
        let origin = Origin(peer: arrival.peer, moves: arrival.moves, sibling: arrival.sibling, isCheck: channel is ForwardCheck)
        request = RequestPhases(origin)
        router = Router(port)
        super.init(
            port.context, channel: channel, clientHost: arrival.peer.hostText,
            isFromOurs: origin.isRelayed || !port.nodes.isEmpty && port.nodes.isMember(arrival.peer), input: input)
        isSecure = channel is TLSChannel || MoveCount.isSecure(origin.moves)
    }

    /// A channel of a link carries its next request, which may be another client's. Returns false if this connection can't serve it.
    func serveNext(_ client: RelayedClient, host: Span<UInt8>) -> Bool {
        let last = request.origin
        guard isIdle else { return false }
        if client.peer == last.peer, client.moves == last.moves { return true }
        guard dedicated == nil else { return false }
        router.close()
        request = RequestPhases(Origin(peer: client.peer, moves: client.moves, sibling: last.sibling), last: request.target.endpoint)
        isSecure = MoveCount.isSecure(client.moves)
        clientHost.removeAll(keepingCapacity: true)
        for index in host.indices { clientHost.append(host[index]) }
        return true
    }

    var isRelayed: Bool { request.origin.isRelayed }
    var mayBeRetried: Bool { comesFromOurs && summary.status == 0 && head.method.isIdempotent }
    var hasResponded: Bool { summary.status != 0 }
    var clientAddress: PeerAddress {
        let origin = request.origin
        guard origin.namesClient(port.entrances) else { return origin.peer }
        return withHeadBytes { origin.client(head, $0, port.entrances) }
    }

    /// A balancer may put the requests of many clients on one HTTP/2 connection.
    override var servesOneClient: Bool { comesFromOurs ? super.servesOneClient : http2 == nil }

    override func routeLength(of path: [UInt8]) -> Int? {
        let host = withHeadBytes { EndpointName.host(from: head, bytes: $0) }
        guard case .route(_, let length) = port.hosts.tree.match(host: host.span, path: path.span) else { return nil }
        return length
    }

    override func prefaceArrived() -> Bool {
        // Over TLS, only ALPN starts HTTP/2 (RFC 9113 section 3.3).
        guard !isRelayed, (channel as? TLSChannel)?.agreedOnHTTP2 ?? !port.config.http2.isDisabled else { return false }
        var early = ByteBuffer()
        let client = HTTP2Client(port, over: takeOver(leftover: &early), peer: request.origin.peer)
        port.connections.track(client)
        port.connections.untrack(self, isOpen: true)
        client.start(early: early.span)
        return true
    }

    // MARK: Phases

    override func requestArrived() {
        if PathProbeAnswer.takes(self, self, port.connections, port.telemetry) { return }
        if !isRelayed { port.telemetry.requestStarted() }
        // The list of trusted proxies may have changed.
        forwarding = port.entrances.forwarding(from: request.origin.peer)
        request = RequestPhases(request.origin, last: request.target.endpoint)
        delayed = nil
        router.reset()
        report.begin()
        if claimsNode, port.streams.courier.answers(self) { return }
        // Without a key, a node behind NAT looks like a client.
        if head.contains(.xPikoForward), !port.hopProof.isKeyed, !port.nodes.isEmpty { ExchangeRules.continueUnprovenNode(self) }
        if !HTTPChallenge.answers(self), !WorkerFleet.answers(self) { runPhases() }
    }

    private func runPhases() {
        let outcome = withHeadBytes { request.run(self, head, $0) }
        (comesFromOurs, routed) = (request.origin.isOurs, request.target.routed)
        switch outcome {
        case .admitted(let admitted): router.start(admitted, for: self)
        case .refuse(let error): refuseClient(error)
        case .respond(let status, let error?): respondError(status: status, error)
        case .respond(let status, nil): respond(status: status, contentType: "text/plain", body: Span())
        case .answer(let answer): answer.send(on: self)
        case .unroutable(let refusal): refuse(refusal)
        case .awaitAnswer: break
        case .wait(let time): delay(.phases, by: time)
        }
    }

    func lookedUp() { runPhases() }

    private func refuseClient(_ error: HTTPError) {
        if error.cause == .tokenEndpoint, let invite = withHeadBytes({ port.authentications.validInvite(head, $0) }) {
            request.nameRefusedUser(invite)
            port.visits.noteRefusal(of: request, from: clientAddress.ip)
        }
        let pause = http2?.client.refusals.spend(at: context.loop.now) ?? refusals.spend(at: context.loop.now)
        // A delay on a balancer's connection would hit other clients.
        guard pause > .zero, !comesFromOurs, forwarding != .extend else { return respondError(error) }
        port.telemetry.refusalDelayed()
        delay(.refusal(error), by: pause)
    }

    private func delay(_ step: Delayed, by time: Duration) {
        delayed = step
        limitRouting(until: context.loop.now + time)
    }

    override func routingTimedOut() {
        switch delayed.take() {
        case .phases: runPhases()
        case .refusal(let error): respondError(error)
        case nil: router.timeOver()
        }
    }

    // MARK: Routing

    var needs: RouteNeeds {
        let isTCP = request.target.tcp != nil
        // A sibling that got the socket would have to repeat the search, and an older one would not find the endpoint.
        let isMovable = canMove && !request.target.isRenamed && request.visit?.policy.pinsClient != true
        let mode = affinityMode
        return RouteNeeds(
            isTCP: isTCP, becomesStream: isTCP || head.upgradePresent, mayLeaveTLS: isTCP && ZeroCopy.isPermitted(by: self),
            needsGRPC: head.isGRPC && withHeadBytes { Direct.names(head, $0, .xPikoTransport, GRPC.offer) },
            needsStreamListener: isTCP && request.needsStreamListener(port),
            refusesOtherKinds: !isTCP && (request.refusesOtherKinds(port) || request.target.course?.standIn != nil),
            isRepeatable: head.method.isIdempotent, isRetry: summary.attempts > 0, hasBody: hasBodyToSend, isMovable: isMovable,
            isSticky: mode != .off && !isTCP, affinity: mode == .off ? .none : AffinityCookie.affinity(of: self, by: mode),
            sequel: RouteSequel(of: self))
    }

    private var affinityMode: AffinityChoice { request.affinity ?? port.config.visitors.affinity }

    var isLongLived: Bool {
        if head.upgradePresent || head.isGRPC { return true }
        return withHeadBytes { EventStream.isAccepted(by: head, $0) }
    }

    func restartRoutingTime() { ExchangeRules.restartRoutingTime(self) }

    func send(toAgent upstream: HTTPUpstream, mayDecline: Bool) {
        visitMark.begin(self)
        Visit.prepareForAgent(self)
        proceed(with: upstream, as: request.origin.isNode ? .serviceAfterNode : .service, mayBeDeclined: mayDecline)
    }

    func send(toSibling upstream: HTTPUpstream) {
        visitMark.begin(self)
        let fields = HopProof.tenantField(request.target.endpoint?.tenant ?? []) + targetFields
        proceed(with: upstream, as: .sibling(fields: fields + Visit.prepareForSibling(self)))
    }

    func send(toNode upstream: HTTPUpstream) {
        visitMark.begin(self)
        let endpoint = request.target.serving
        let proof = withHeadBytes {
            port.hopProof.fields(
                head, $0, endpoint: endpoint?.bytes ?? [], tenant: endpoint?.tenant ?? [], owner: request.target.owner(port),
                routed: routed, now: SystemClock.unixSeconds)
        }
        proceed(with: upstream, as: .node(proof + targetFields + Visit.prepareForNode(self, after: proof)))
    }

    /// Tells a sibling or node what this worker has decided.
    private var targetFields: [UInt8] {
        guard let upgrade = request.target.tcp else {
            let (fields, sequel) = (request.target.nameField + RoutePrefix.line(of: self), RouteSequel(of: self))
            return sequel == .none ? fields : fields + sequel.field
        }
        return request.target.nameField + upgrade.earlyDataField(self) + (ZeroCopy.isPermitted(by: self) ? ZeroCopy.permissionField : [])
    }

    func join(_ service: StreamConnection.End) {
        guard let upgrade = request.target.tcp else { preconditionFailure("only a TCP request gets a stream") }
        port.overload.requestEnded(self)
        let stream = StreamConnection(port, request, router)
        request.drawn = QuotaHold()
        stream.log = ExchangeReport.upgraded(self)
        stream.lastVisit.begin(self)
        let client = upgrade.accept(self, hasLeftTLS: service.hasLeftTLS)
        port.connections.untrack(self, isOpen: true)
        stream.join(client, service, pace: pace)
    }

    func move(to sibling: UInt32) {
        destination = sibling
        port.telemetry.requestMoved()
        moveAway()
    }

    override func movedAway(descriptor: consuming OwnedDescriptor, input: Span<UInt8>) {
        // The next worker admits the request again.
        request.giveBack(port, withRate: true)
        router.close()
        let (peer, moves) = (request.origin.peer, request.origin.moves)
        guard let destination else { return port.connections.moveOn(self, descriptor, peer: peer, moves: isRelayed ? moves : 0, input: input) }
        port.connections.untrack(self)
        if port.siblings.isLinked(destination) {
            return port.siblings.move(descriptor, to: destination, listener: .proxy, client: peer, moves: moves + 1, input: input)
        }
        // The sibling has ended meanwhile, so the request starts again here.
        var kept = ByteBuffer()
        kept.append(input)
        port.connections.adopt(descriptor, Arrival(listener: .proxy, peer: peer, moves: moves + 1), input: kept)
    }

    override func upstreamFailed(_ failure: UpstreamFailure) -> Bool {
        if router.failed(failure, attempts: summary.attempts) { return true }
        guard let cause = Blame(router.route, port).withoutResponse else { return false }
        respondError(status: 502, "upstream unreachable", cause: cause)
        return true
    }

    /// Nobody serves the request.
    func refuse(_ refusal: RouteRefusal) {
        let route = router.route
        switch refusal {
        case .noAgent:
            if route.machine.hasWaited, request.searchAgain(port) { return runPhases() }
            port.telemetry.withoutUpstream()
            let cause = request.target.choice == .severalTenants ? .ambiguousEndpoint : Blame(route, port).withoutRoute
            fail(HTTPError(status: 502, reason: "no available upstreams", cause: cause), refusal)
        case .timedOut:
            fail(HTTPError.routingTimeout.with(route.nodes.waiting != nil ? .nodeUnreachable : .agentBusy), refusal)
        case .unreached where route.unreachedError.cause == .wrongKind: respondError(route.unreachedError)
        case .unreached:
            // The sibling or node that sent the request may know other agents.
            if comesFromOurs { respondUnreached(route.unreachedError) } else { fail(route.unreachedError, refusal) }
        case .backToSibling: decline()
        case .backToNode:
            report.isDeclined = true
            port.telemetry.nodeRequestDeclined()
            declineForNode()
        }
    }

    /// The client gets the error, unless its route has another endpoint or a page for outages.
    private func fail(_ error: HTTPError, _ refusal: RouteRefusal) {
        let course = request.target.course
        let left = request.target.serving
        course?.failed(for: error.cause, refusal, at: context.loop.now)
        if let next = request.moveOn(self) {
            ExchangeReport.movedOn(self, from: left, after: error)
            router.finish()
            router.reset()
            restartRoutingTime()
            return router.start(next, for: self)
        }
        guard var page = course?.plan.unavailable, !head.isGRPC else {
            return respondError(error, by: refusal == .unreached ? .service : .gateway)
        }
        page.cause = error.cause
        page.send(on: self)
    }

    // MARK: Responses and ends

    override func willRespond(status: Int, head: borrowing Head, bytes: Span<UInt8>) {
        var setsCookie = false
        if summary.cause == .serviceDisconnected {
            router.dropped()
        } else if summary.firstByte != nil {
            // Our own answers have no first byte.
            router.answered(dedicated: dedicated)
            if ConnectionLogin.isContinued(head, bytes) { http2?.stream.requireHTTP1() }
            if affinityMode == .cookie, let agent = router.route.servedBy {
                responseEdits.fields = AffinityCookie.field(for: self, agent: agent)
                setsCookie = !responseEdits.fields.isEmpty
            }
        }
        if status == 101, request.target.tcp != nil { ExchangeReport.streamRelayed(self) }
        if head.contains(.setCookie) { responseEdits.droppedCookies = port.cookies.check(head, bytes, for: self) }
        Visit.editResponse(self, head, bytes)
        if affinityMode == .cookie { AffinityCookie.keepPrivate(head, bytes, for: self, isSetHere: setsCookie) }
        if isChosenByHeader, summary.firstByte != nil, status != 101 { VaryNames.endpoint.add(to: &responseEdits, of: head, bytes) }
        request.target.course?.editResponse(head, bytes, status: status, for: self)
        if port.telemetry.accessLog.keepsResponses, !isRelayed { report.log.keep(response: head, bytes) }
    }

    /// Whether a header of this worker's client has chosen the endpoint. Headers can't lead away from a route.
    private var isChosenByHeader: Bool {
        (head.contains(.xPikoEndpoint) || head.contains(.xPikoTenant)) && routed == nil && request.origin.needsAdmission
    }

    override func willRefuse(_ error: HTTPError) {
        http2?.stream.endCall(GRPCFailure(httpStatus: error.status, reason: error.reason, cause: error.cause))
    }

    override func happened(_ event: HTTPEvent) {
        switch event {
        case .headRefused(let status): if !isRelayed { port.telemetry.headRefused(status: status, from: request.origin.peer) }
        case .bodyTooSlow: port.telemetry.requestTooSlow()
        case .keptMore: router.clientKeptMore()
        case .becameStream: port.connections.relayOpened()
        }
    }

    var hasClosedStream: Bool { relay?.leftHasClosed ?? false }

    func releaseQuota() { request.giveBack(port) }

    func countProgress() {
        port.telemetry.usage?.add(request, carriedBytes, since: &report.counted)
        visitMark.keepOpen(port)
    }

    override func exchangeFinished() {
        if summary.wasCut, let cause = summary.failure { http2?.stream.endCall(GRPCFailure(cause)) }
        ExchangeReport.noteWait(self)
        visitMark.end(port)
        port.overload.requestEnded(self)
        router.finish()
        request.giveBack(port)
        if summary.wasUpgraded { port.connections.relayClosed() }
        report.finish(self)
    }

    override func connectionClosed() {
        port.overload.requestEnded(self)
        router.close()
        request.giveBack(port)
        port.connections.untrack(self, isOpen: http2 != nil || channel is LinkChannel || request.origin.isCheck)
    }
}
