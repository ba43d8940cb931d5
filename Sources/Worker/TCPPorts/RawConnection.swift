// A client without HTTP, from its admission until a `StreamConnection` joins it to its service. None of its bytes are sent on before
// that, so every failure can be retried at another agent.
//
//     securing ──► routing ──► (hopping) ──► (greeting) ──► over: joined, or refused
//                   │   ▲──────────┘
//                   └──► moving ──► over

import PikoBase
import PikoConfig
import PikoControl
import PikoDatagrams
import PikoMemory
import PikoReactor
import PikoTransport
import PikoWire

/// One client of a TCP port, one whose TLS is passed through, or a lane of a UDP port.
final class RawConnection: ChannelDelegate, EndpointClient, RouterClient {
    private enum State {
        /// Waits for the TLS handshake, which checks the client's certificate.
        case securing
        case routing
        /// Waits for the 101 of a sibling or node.
        case hopping(Channel)
        /// Waits for Postgres to accept the SSLRequest.
        case greeting(Channel)
        /// Waits for Postgres to close after a CancelRequest.
        case cancelling(PostgresCancel)
        case moving(to: UInt32)
        case over
    }

    private let port: ProxyPort
    private let target: RawTarget
    let router: Router
    let mayBeRetried = false
    let hasResponded = false
    private(set) var request: RequestPhases
    private var client: StreamConnection.End
    private var state = State.securing
    private var summary = ExchangeSummary()
    private var routingSince: Instant
    private var answer: [UInt8] = []
    private var hasLeftTLS = false
    private var timer: CallbackTimer?

    /// Connections to siblings and nodes that may break before the client is refused.
    private static let hopsMax = 8

    /// `early`: what was read from the client.
    init(_ port: ProxyPort, _ arrival: Arrival, _ target: RawTarget, channel: Channel, early: Span<UInt8>) {
        self.port = port
        self.target = target
        router = Router(port)
        request = RequestPhases(Origin(peer: arrival.peer, moves: arrival.moves, sibling: arrival.sibling))
        client = StreamConnection.End(channel: channel, early: [UInt8](copying: early), hasOwnSocket: !(channel is LocalChannel))
        routingSince = port.context.loop.now
        summary.started = routingSince
        super.init()
    }

    func start() {
        port.connections.track(self)
        client.channel.delegate = self
        client.channel.resetIfDropped()
        // A database client may be silent for hours, so only these probes find a dead one.
        client.channel.setKeepAlive(idle: .seconds(60), interval: .seconds(15), count: 4, userTimeout: .zero)
        timer = CallbackTimer(port.context.loop) { [unowned self] in timeOver() }
        if let secure = client.channel as? TLSChannel { secure.secured = { [unowned self] in admit() } } else { admit() }
    }

    private func admit() {
        state = .routing
        routingSince = port.context.loop.now
        request = RequestPhases(request.origin, raw: port.routes.endpoint(named: target.endpoint), port)
        request.localPort = client.channel.local?.port ?? 0
        port.overload.memory.expectUpload(from: client.channel, to: request.target.endpoint)
        do throws(HTTPError) {
            // The client may have delayed its TLS handshake past a reload.
            if port.hasLostPort(request) { throw ProxyPort.portRemoved }
            if let pause = pace?.pause, pause > TenantPace.pauseMax {
                throw HTTPError(status: 429, reason: "too many bytes", cause: .byteLimit)
            }
            router.start(try request.admitRaw(port), for: self)
        } catch {
            fail(error)
        }
    }

    private var pace: TenantPace? {
        request.ownerQuotas(port)?.byteRate.map { TenantPace($0, port.quotas, port.context.loop, port.telemetry) }
    }

    // MARK: Routing

    var isRouting: Bool { if case .routing = state { true } else { false } }
    var clientAddress: PeerAddress { request.origin.peer }
    var clientHost: [UInt8] { clientAddress.hostText }
    var isSecure: Bool { client.channel is TLSChannel }
    var isLongLived: Bool { true }
    var keptBytes: Int { client.early.count }

    var needs: RouteNeeds {
        let isMovable = client.channel is Stream && !target.isCancel && request.visit?.policy.pinsClient != true
        return RouteNeeds(
            isTCP: true, becomesStream: true, mayLeaveTLS: mayLeaveTLS, isRepeatable: true, isRetry: summary.attempts > 0,
            isMovable: isMovable)
    }

    private var mayLeaveTLS: Bool { ZeroCopy.isPermitted(for: client.channel, of: request.target.endpoint, port) }
    private var zeroCopyField: [UInt8] { mayLeaveTLS ? ZeroCopy.permissionField : [] }

    func limitRouting() {
        let time = port.context.settings.routingTimeout
        if time != .zero { limitRouting(until: routingSince + time) }
    }

    func limitRouting(until deadline: Instant) { timer?.schedule(at: deadline) }

    func restartRoutingTime() { routingSince = port.context.loop.now }

    private func timeOver() { if isRouting { router.timeOver() } else { fail(.routingTimeout.with(.serviceTimeout)) } }

    func lookedUp() { preconditionFailure("a raw client's endpoint needs no search") }

    func send(toAgent upstream: HTTPUpstream, mayDecline: Bool) { preconditionFailure("a TCP client gets a stream") }

    func send(toSibling upstream: HTTPUpstream) {
        guard let endpoint = request.target.endpoint else { return }
        let visit = request.visit?.proof?.siblingField ?? []
        hop(upstream, RawHop.request(endpoint.ownBytes, fields: HopProof.tenantField(endpoint.tenant) + visit + zeroCopyField))
    }

    func send(toNode upstream: HTTPUpstream) {
        guard let endpoint = request.target.endpoint else { return }
        let bare = RawHop.request(endpoint.ownBytes, fields: [])
        var parser = HeadParser(kind: .request)
        var head = Head()
        _ = try? parser.parse(bare.span, into: &head)
        let proof = port.hopProof.fields(
            head, bare.span, endpoint: endpoint.bytes, tenant: endpoint.tenant, owner: request.target.owner(port),
            now: SystemClock.unixSeconds)
        let address = Array("X-Forwarded-For: ".utf8) + clientAddress.hostText + [0x0D, 0x0A]
        let visit = request.visit?.proof?.nodeField(host: [], after: proof, port.hopProof) ?? []
        hop(upstream, RawHop.request(endpoint.ownBytes, fields: proof + address + visit + zeroCopyField))
    }

    private func hop(_ upstream: HTTPUpstream, _ request: [UInt8]) {
        summary.attempts += 1
        let channel = upstream.takeChannel()
        state = .hopping(channel)
        ask(channel, request)
    }

    /// Sends the bytes and waits for the answer.
    private func ask(_ channel: Channel, _ bytes: [UInt8]) {
        answer = []
        timer?.cancel()
        limitRouting()
        channel.delegate = self
        channel.write(bytes.span)
        channel.resumeReading()
    }

    private func hopAnswered(_ channel: Channel) {
        let bytes = answer
        switch RawHop.answer(bytes.span) {
        case .incomplete: break
        case .declined: hopFailed(channel, .declined)
        case .unreached(let status): hopFailed(channel, .unreached(status: status))
        case .accepted(let length, let hasLeftTLS):
            router.answered()
            join(StreamConnection.End(channel: channel, early: Array(bytes[length...]), hasLeftTLS: hasLeftTLS))
        }
    }

    /// The node will not answer, so the client tries another way. Returns false if it waits for no node.
    func giveUpHop() -> Bool {
        guard case .hopping(let channel) = state else { return false }
        channelFailed(channel, error: .reset)
        return true
    }

    private func hopFailed(_ channel: Channel, _ failure: UpstreamFailure) {
        channel.abort()
        state = .routing
        timer?.cancel()
        if router.failed(failure, attempts: summary.attempts) { return }
        fail(HTTPError(status: 502, reason: "upstream unreachable", cause: Blame(router.route, port).withoutResponse))
    }

    func refuse(_ refusal: RouteRefusal) {
        switch refusal {
        case .timedOut: fail(.routingTimeout.with(router.route.nodes.waiting != nil ? .nodeUnreachable : .agentBusy))
        case .unreached: fail(router.route.unreachedError)
        case .noAgent, .backToSibling, .backToNode:
            fail(HTTPError(status: 502, reason: "no available upstreams", cause: Blame(router.route, port).withoutRoute))
        }
    }

    // MARK: Moving to a sibling

    func move(to sibling: UInt32) {
        state = .moving(to: sibling)
        timer?.cancel()
        limitRouting()
        (client.channel as? Stream)?.detach()
    }

    override func streamDetached(_ stream: Stream, descriptor: consuming OwnedDescriptor, unsent: Span<UInt8>) {
        guard case .moving(let sibling) = state else { return }
        let (origin, bytes) = (request.origin, target.movePrefix + client.early)
        // The next worker admits the client again.
        request.giveBack(port, withRate: true)
        router.close()
        if port.siblings.isLinked(sibling) {
            port.siblings.move(descriptor, to: sibling, listener: .tcp, client: origin.peer, moves: origin.moves + 1, input: bytes.span)
        } else {
            var input = ByteBuffer()
            input.append(bytes.span)
            port.connections.adopt(descriptor, Arrival(listener: .tcp, peer: origin.peer, moves: MoveCount.movesMax), input: input)
        }
        leave(isOpen: false)
    }

    // MARK: Joining

    func join(_ service: StreamConnection.End) {
        hasLeftTLS = service.hasLeftTLS
        if target.isCancel { return cancel(at: service) }
        guard target.isPostgres else { return carry(service) }
        state = .greeting(service.channel)
        if service.early.isEmpty, !service.hasEnded { ask(service.channel, TLSOpening.sslRequest) } else { fail(Self.noPostgresTLS) }
    }

    private func cancel(at service: StreamConnection.End) {
        state = .cancelling(PostgresCancel(client.early, to: service.channel) { [unowned self] in cancelled() })
        timer?.schedule(after: PostgresCancel.timeMax)
        if service.hasEnded { fail(HTTPError(status: 502, reason: "upstream unreachable", cause: .serviceDisconnected)) }
    }

    private func cancelled() {
        summary.status = 101
        port.telemetry.accessLog.connection(entry, requestID: [])
        client.channel.close()
        router.close()
        request.giveBack(port)
        leave(isOpen: false)
    }

    private static let noPostgresTLS = HTTPError(status: 502, reason: "the service refused Postgres' SSLRequest", cause: .invalidResponse)

    private func carry(_ service: StreamConnection.End) {
        guard !hasLeftTLS || mayLeaveTLS else {
            service.channel.abort()
            return fail(HTTPError(status: 403, reason: "an access list now applies to this zero-copy stream", cause: .disconnected))
        }
        summary.status = 101
        let stream = StreamConnection(port, request, router)
        stream.isPostgres = target.mayCancel
        if hasLeftTLS { stream.zeroCopyVisitor = client.channel }
        request.drawn = QuotaHold()
        if port.telemetry.accessLog.isEnabled { stream.log = (entry, []) }
        leave(isOpen: true)
        stream.join(client, service, pace: pace)
        client.early = []
    }

    // MARK: Events of both channels

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        // The client is paused, so only bytes that were already on their way arrive.
        guard channel !== client.channel else { return client.early += [UInt8](copying: bytes.span) }
        answer += [UInt8](copying: bytes.span)
        guard case .greeting = state else { return hopAnswered(channel) }
        if answer == [TLSOpening.sslAccepted] { carry(StreamConnection.End(channel: channel)) } else { fail(Self.noPostgresTLS) }
    }

    override func channelEnded(_ channel: Channel) {
        if channel === client.channel { client.hasEnded = true } else { channelFailed(channel, error: .reset) }
    }

    override func channelFailed(_ channel: Channel, error: ChannelError) {
        if channel === client.channel { return fail(HTTPError(status: 0, reason: "the client left", cause: .clientLeft)) }
        guard case .hopping = state else {
            return fail(HTTPError(status: 502, reason: "upstream unreachable", cause: .serviceDisconnected))
        }
        hopFailed(channel, .broke(isRepeatable: summary.attempts < Self.hopsMax, stale: nil))
    }

    // MARK: Ends

    func revoke(_ error: HTTPError) -> Bool {
        if case .over = state { return false }
        fail(error)
        return true
    }

    var hasClosedStream: Bool { false }

    func releaseQuota() { request.giveBack(port) }

    func countProgress() {}

    /// Resets the client, so that it sees a failure and not an empty answer.
    private func fail(_ error: HTTPError) {
        switch state {
        case .over: return
        case .hopping(let channel), .greeting(let channel): channel.abort()
        case .cancelling(let cancel): cancel.giveUp()
        case .securing, .routing, .moving: break
        }
        client.channel.abort()
        // The TLS engine reports a failed handshake.
        if let endpoint = request.target.endpoint { report(error, endpoint) }
        router.close()
        request.giveBack(port)
        leave(isOpen: false)
    }

    private func report(_ error: HTTPError, _ endpoint: Endpoint) {
        let cause = error.cause ?? .serviceUnreachable
        (summary.status, summary.cause, summary.reason) = (error.status, cause, error.reason)
        summary.outcome = cause == .clientLeft ? .client : .gateway
        port.telemetry.requestFailed(cause, endpoint, wasCut: false) {
            FailureExample(status: error.status, address: String(decoding: clientAddress.hostText, as: UTF8.self))
        }
        port.telemetry.accessLog.connection(entry, requestID: [])
    }

    private func leave(isOpen: Bool) {
        state = .over
        answer = []
        timer?.cancel()
        port.connections.untrack(self, isOpen: isOpen || !client.hasOwnSocket)
    }

    private var entry: AccessEntry {
        AccessEntry(
            client: clientAddress, endpoint: request.target.endpoint, way: router.route.way, trace: RequestTrace(), summary: summary,
            duration: port.context.loop.now - summary.started)
    }
}
