// An HTTP listener's service: every stream of the tunnel is an HTTP connection whose requests go to the one configured
// address, over connections that are kept and used again.
//
// Whatever a request says about hosts (its target, Host, Forwarded …) goes to the service as text; it never names the address
// that the agent connects to; at most it selects one of the listener's `routes`. CONNECT, which would ask for that, is refused.

internal import PikoBase
internal import PikoConfig
internal import PikoMemory
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTransport
internal import PikoTunnels
internal import PikoWire

/// How an HTTP listener reaches its service.
struct HTTPServiceSettings {
    /// To connect, and from the request to the response's head; zero: no limit.
    var timeout: Duration = .seconds(10)
    var responseTimeout: Duration = .seconds(120)
    /// Between the probes of TCP keep-alive; zero: no probes.
    var keepAliveInterval: Duration = .seconds(30)
    /// How long a connection to the service may wait for its next request; zero: without limit.
    var idleTimeout: Duration = .seconds(90)
    /// Connections that wait; beyond, they are closed after their exchange.
    var idleMax = 100
    /// Whether those beyond `idleMax` stay for a few seconds, as far as memory allows. Idle ones then also give way to new ones.
    var keepsSurplus = false
    /// The path of the service's URL, put in front of every request's.
    var pathPrefix = ""
    var pathEndsInSlash = false
    /// The `Host` that the service gets; empty: as it came.
    var hostHeader = ""
    /// The service's own host and port, which the visitor's `Host` replaces in redirects and cookies.
    var serviceAddress = ""
    var isLoopback = false
    var forwardedFor = ForwardedFor.auto
    /// Set with `host_header: rewrite`.
    var origin: OriginRewrite?
    /// Whether `host_header: rewrite` could help this service.
    var suggestsRewrite = false
    /// The `Host` in place of a missing one.
    var missingHost = ""
    var responseHeadLimits = HeadLimits()
    var version = HTTPVersionChoice.auto
    /// How long connections may go on to an address that the service's name no longer has; zero: for as long as they are used.
    var addressTime: Duration = .seconds(60)
    var accessLog = AccessLogSettings()
    /// nil: visitors need no password.
    var gate: VisitorGate?
    var visitors: VisitorCheck?
    var webhooks: WebhookGate?
    var link: LinkGate?
}

/// Serves the streams of an HTTP listener.
final class HTTPService: TunnelService, ChecksVisitors {
    let endpoint: String
    let visitorKeys = VisitorKeys()
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    private(set) var settings: HTTPServiceSettings
    let metrics: EndpointMetrics
    let logger: Logger
    /// nil: neither the screen nor the inspector shows this listener.
    var watch: ListenerWatch?
    /// nil: every request goes to the listener's own address.
    var routes: RoutedServices?
    let pool: UpstreamPool
    let parked: ParkedConnections
    fileprivate let context: HTTPContext
    fileprivate let dialer: Dialer
    fileprivate var advice = HostAdvice()
    private var trial: ServiceDial?
    /// nil: without TLS.
    private var tls: TLSTarget?
    /// nil: the service has an address and no name, or may be talked to where it was.
    fileprivate private(set) var moves: MoveWatch?
    /// nil: `max_idle_conns` is a number.
    fileprivate let slots: SlotWatch?
    fileprivate let reuse: ReuseWatch
    fileprivate let queue: SlotQueue

    /// Every request that waits in it keeps the service alive.
    fileprivate private(set) lazy var http2 = HTTP2Pool(context.loop, settings, memory: dialer.memory, moves: moves) {
        [unowned self] completion in
        _ = connect(tls: tls?.withHTTP2, completion: completion)
    }

    override var saysUnreached: Bool { true }
    override var isHTTP: Bool { true }
    override var carriesGRPC: Bool { true }
    override var namesVisitors: Bool { settings.forwardedFor == .auto }

    init(
        endpoint: String, loop: Loop, dialer: Dialer, tls: TLSTarget? = nil, settings: HTTPServiceSettings, metrics: EndpointMetrics,
        logger: Logger
    ) {
        self.tls = tls
        self.endpoint = endpoint
        self.settings = settings
        self.metrics = metrics
        self.logger = logger
        self.dialer = dialer
        var http = HTTPSettings()
        http.headLimits = Self.headLimits
        http.responseHeadLimits = settings.responseHeadLimits
        http.countsForwards = false
        http.announcesDedication = false
        http.responseTimeout = settings.responseTimeout
        http.routingTimeout = settings.timeout
        http.timeoutError = .listenerTimeout
        http.targetPrefix = Array(settings.pathPrefix.utf8)
        http.prefixEndsInSlash = settings.pathEndsInSlash
        http.hostHeader = Array(settings.hostHeader.utf8)
        http.serviceAddress = Array(settings.serviceAddress.utf8)
        http.isServiceLoopback = settings.isLoopback
        http.missingHost = Array(settings.missingHost.utf8)
        http.isServiceSecure = tls != nil
        // The server watches its clients and ends the streams of those that stand still; here nothing is timed but the
        // service's answer.
        http.headTimeout = .seconds(60)
        http.idleTimeout = .zero
        http.readTimeout = .zero
        http.writeTimeout = .zero
        context = HTTPContext(loop, settings: http)
        let idleTimeout = settings.idleTimeout == .zero ? Duration.seconds(365 * 86_400) : settings.idleTimeout
        pool = UpstreamPool(loop, idleMax: settings.idleMax, idleTimeout: idleTimeout)
        if settings.keepsSurplus {
            pool.lastingMax = settings.idleMax
            pool.idleMax = max(settings.idleMax, dialer.memory.idleConnectionsMax)
        }
        reuse = ReuseWatch(loop, pool: pool, metrics: metrics)
        slots = settings.keepsSurplus ? SlotWatch(loop, pool: pool, metrics: metrics, reuse: reuse) : nil
        queue = SlotQueue(loop, pool: pool)
        parked = ParkedConnections(loop)
        super.init()
        watchMoves(loop)
    }

    private func watchMoves(_ loop: Loop) {
        guard !dialer.isLiteral, settings.addressTime > .zero else { return }
        dialer.answerTime = min(dialer.answerTime, settings.addressTime)
        moves = MoveWatch(loop, time: settings.addressTime) { [dialer] in dialer.lookUp(completion: $0) }
        dialer.answered = { [weak self] answer in
            self?.moves?.note(answer)
            self?.leaveOldAddresses()
        }
    }

    /// Connections in use follow when they are idle.
    private func leaveOldAddresses() {
        pool.close { ($0 as? ServiceUpstream)?.isOutdated == true }
        http2.leaveOldAddresses()
    }

    /// A server has judged the head. This is the most that one can be told to let through (`proxy.http.max_header_bytes` and
    /// `max_headers`), with what it puts to it.
    private static let headLimits = HeadLimits(bytesMax: 16_777_216 + 65_536, fieldsMax: 10_000 + 16)

    override func serve(_ stream: consuming IncomingStream) {
        // Raw bytes on an HTTP endpoint: each request in them finds out by itself.
        if stream.asks {
            let word: InlineArray<1, UInt8> = [DirectPreamble.reached]
            stream.channel.write(word.span)
        }
        ServiceConnection(self, stream).start()
    }

    override func change(_ accessLog: AccessLogSettings) { settings.accessLog = accessLog }

    /// Applies the passwords and rules of the listener that replaces this one.
    func takeGate(of successor: HTTPService) {
        let next = successor.settings
        (settings.gate, settings.visitors, settings.webhooks, settings.link) = (next.gate, next.visitors, next.webhooks, next.link)
    }

    override func use(_ tls: TLSTarget?) { self.tls = tls }

    override func close() {
        trial.take()?.cancel()
        pool.close()
        parked.close()
        http2.close()
        routes?.close()
    }

    override func tryService() {
        trial = dial { [unowned self] result in
            trial = nil
            switch result {
            case .success(let upstream): upstream.giveUp()
            case .failure(let error):
                logger.warn(.proxyHTTP, "the service does not answer yet") {
                    $0.field("endpoint-id", endpoint)
                    $0.field("addr", target)
                    $0.field("err", error.description)
                    let advice = TLSAdvice.forService(error.description) ?? ContainerAdvice.hint(for: target)
                    $0.field("hint", advice ?? "start the service, or check its port; until then, clients get 502")
                }
            }
        }
    }

    override func retryService() {
        guard trial == nil else { return }
        trial = dial { [unowned self] result in
            trial = nil
            if case .success(let upstream) = result { upstream.giveUp() }
        }
    }

    /// A new connection to the service.
    fileprivate func dial(completion: @escaping (Result<HTTPUpstream, DialError>) -> Void) -> ServiceDial {
        connect(tls: tls) { [self] result in completion(result.map(upstream)) }
    }

    fileprivate func upstream(over channel: Channel) -> HTTPUpstream {
        ServiceUpstream(channel, pool: pool, dialer: dialer, moves: moves, slots: slots, reuse: reuse, queue: queue, parked: parked)
    }

    private func dialFailed(_ error: DialError) {
        reuse.mayHaveRestarted()
        let isFull = error.followsAccept && queue.hasOthers
        if !isFull { note(isUnreachable: true, reason: error.description) }
    }

    private func connect(tls: TLSTarget?, completion: @escaping ServiceDial.Completion) -> ServiceDial {
        ServiceDial(replacing: parked, start: { [self] in startDial(tls: tls, completion: $0) }, completion: completion)
    }

    private func startDial(tls: TLSTarget?, completion: @escaping ServiceDial.Completion) -> ChannelDial {
        let handshake = tls == nil ? nil : slots?.beginWait()
        return ChannelDial(
            dialer, tls: tls, timeout: settings.timeout,
            prepare: { [interval = settings.keepAliveInterval] stream in
                stream.setNoDelay()
                stream.limitUnsent()
                if interval > .zero { stream.setKeepAlive(idle: interval, interval: interval, count: 3, userTimeout: .zero) }
            }, completion: { [weak self] result in
                switch result {
                case .failure(let error): self?.dialFailed(error)
                case .success:
                    handshake?.answered()
                    self?.note(isUnreachable: false)
                }
                completion(result)
            })
    }
}

extension DialError {
    /// Whether the service has accepted the connection, and then ended it.
    fileprivate var followsAccept: Bool {
        switch self {
        case .insecure: true
        case .failed(let error): error.isPeerGone
        case .unresolved, .timedOut, .proxy, .refused: false
        }
    }
}

/// A connection to the service, which ends with its request when the service has moved.
private final class ServiceUpstream: HTTPUpstream {
    private let moves: MoveWatch?
    /// Where it leads; nil: nobody asks.
    private let address: IPAddress?
    private let dialer: Dialer
    private let unreadBytesMax: UInt32?
    private let slots: SlotWatch?
    private let reuse: ReuseWatch
    private let queue: SlotQueue
    private let parked: ParkedConnections
    /// The exchanges that ended well on it.
    private var answers = 0

    init(
        _ channel: Channel, pool: UpstreamPool, dialer: Dialer, moves: MoveWatch?, slots: SlotWatch?, reuse: ReuseWatch, queue: SlotQueue,
        parked: ParkedConnections
    ) {
        self.parked = parked
        self.slots = slots
        self.reuse = reuse
        self.queue = queue
        self.dialer = dialer
        unreadBytesMax = dialer.unreadBytesMax
        self.moves = moves
        address = moves == nil ? nil : channel.peer?.ip
        super.init(channel, pool: pool)
        moves?.connectionOpened()
    }

    var isOutdated: Bool {
        guard let moves, let address else { return false }
        return moves.hasLeft(address)
    }

    /// Whether it was made in a burst, and a new connection would get a far larger receive buffer.
    private var hasShrunkBuffer: Bool {
        guard let unreadBytesMax else { return false }
        let current = dialer.unreadBytesMax ?? .max
        return current >= 4 * unreadBytesMax
    }

    override func ended() { moves?.connectionEnded() }

    override func closedWhileIdle() { closedByService() }

    func closedByService() {
        reuse.mayHaveRestarted()
        if answers == 1, !isDedicated { reuse.closedByService(idleSince: idleSince) }
    }

    override var leadsToService: Bool { true }

    override func closesLater(isAnnounced: Bool) -> Bool {
        if isAnnounced {
            // A waiting request must not dial before the slot is free.
            guard ending == .byService || !queue.isEmpty else { return false }
            queue.awaitClose(of: takeChannel())
        } else {
            guard ending == .silent, pool?.isClosed == false else { return false }
            parked.park(takeChannel())
        }
        return true
    }

    override func becameIdle() {
        answers += 1
        if answers > 1 { reuse.note(.secondAnswer) }
        if isOutdated || hasShrunkBuffer { return giveUp() }
        slots?.check()
    }
}

/// A stream of the tunnel, or a data connection, with HTTP in it.
private final class ServiceConnection: HTTPConnection, DrainableConnection {
    private let listener: HTTPService
    /// Where the current request goes: the listener's own service, or the one that its routes chose.
    private var service: HTTPService
    private let owner: any StreamOwner
    private var dial: ServiceDial?
    /// Set while the request waits for the first response on a new connection. With TLS, idle connections give way only until the handshake.
    private var slotWait: (idle: SlotWatch.Wait?, parked: ParkedConnections.Wait)?
    private var log = RequestLog(.proxyHTTPAccess)
    private var isLogged = false
    private var capture: Capture?
    /// The current request's visitor, with `forwarded_for: visitor`.
    private var visitor: IPAddress?
    /// The same with `forwarded_for: auto`.
    private var forwarded = ForwardedVisitor()
    /// The `visitorKey` of `owner`, with `forwarded_for: auto`.
    private let visitorKey: [UInt8]?
    /// The secret link that admitted the current request.
    private var link: LinkGate?
    /// Why the service is unreachable, while the answer waits for the rest of an inspected body.
    private var delayedError: DialError?
    /// Where the current request stands in its service's `SlotQueue`.
    private var place = Place.outside
    private var queueRound: UInt64 = 0
    /// Whether the current request has waited there. It does so only once, so that its last run is left for another agent.
    private var wasTurnedAway = false
    /// Set while a probe has the current request's connection.
    private var awaitsProbe = false
    /// The request at hand was sent over a connection that had served others before.
    private var usedKeptConnection = false
    /// How often an HTTP/2 service may refuse one request.
    private static let refusalsMax = 8

    private enum Place {
        case outside, holding, waiting
    }

    init(_ service: HTTPService, _ stream: consuming IncomingStream) {
        listener = service
        self.service = service
        owner = stream.owner
        visitorKey = service.namesVisitors ? stream.owner.visitorKey : nil
        let channel = stream.channel
        let host = Array(stream.owner.peerHost.utf8)
        var early = ByteBuffer()
        early.append(stream.early.span)
        super.init(service.context, channel: channel, clientHost: host, input: early)
        isReplay = channel is Replay
        owner.add(self)
    }

    override func requestArrived() {
        isLogged = !service.settings.accessLog.isDisabled && service.watch?.screen == nil
        if listener.settings.forwardedFor == .visitor { findVisitor() }
        if let visitorKey { nameVisitor(key: visitorKey) }
        capture = service.watch?.requestBegan(on: self)
        capture?.visitor = visitor
        capture?.visitorKey = visitorKey
        service.metrics.requestStarted()
        let tookDetour = head.hasNamedOptions && withHeadBytes { Direct.names(head, $0, .connection, Direct.detourOption) }
        if tookDetour { owner.exchangeBeganAfterDetour() } else { owner.exchangeBegan() }
        // A server holds a long body back until the service is reached.
        comesFromOurs = head.contains(.xPikoExpect)
        if !isReplay, let check = listener.settings.visitors, let error = withHeadBytes({ check.refusal(head, $0, listener.visitorKeys) }) {
            return respondError(error)
        }
        if let gate = service.settings.gate, !withHeadBytes({ gate.admits(head, $0) }) {
            var body = ByteBuffer()
            ErrorBody.write("user name and password, or API key, missing or wrong", into: &body)
            return respond(status: 401, contentType: "application/json", fields: BasicCredentials.challenge, body: body.span)
        }
        if !isReplay, let gate = listener.settings.link {
            guard gate.admits(self) else { return }
            link = gate
        }
        if head.method == .connect {
            respondError(status: 405, "method not allowed")
            return
        }
        if mayLeavePrefix { return respondError(HTTPError(status: 400, reason: "ambiguous path")) }
        let isGuarded = link != nil || service.settings.gate != nil || listener.settings.visitors?.isRestrictive == true
        if isGuarded { PrivateResponse.mark(&responseEdits) }
        guard let webhooks = listener.settings.webhooks else { return serve() }
        // No signature covers trailers, and they could replace the signed ID or time.
        ExchangeRules.drop(self, requestTrailers: .all)
        webhooks.check(self) { [unowned self] in
            capture?.isVerified = true
            serve()
        }
    }

    private var mayLeavePrefix: Bool {
        if listener.settings.pathPrefix.isEmpty { return false }
        let path = SharedPath(prefix: listener.settings.pathPrefix, rewrite: listener.settings.origin)
        return withHeadBytes { path.mayBeLeft(by: head, $0) }
    }

    private func findVisitor() {
        visitor = withHeadBytes { VisitorAddress.find(head, $0, listener.visitorKeys) }
        // Without a host, nothing is appended to X-Forwarded-For.
        clientHost = visitor == nil ? Array(owner.peerHost.utf8) : []
    }

    private func nameVisitor(key: [UInt8]) {
        let isStated = withHeadBytes { bytes in
            guard let range = ForwardedVisitor.find(head, bytes, key: key) else { return false }
            let address = bytes.extracting(range)
            if !isLastVisitor(address) { forwarded.name(address, host: &clientHost) }
            return true
        }
        if isStated {
            if !keepsRealIP { ExchangeRules.set(self, ownFields: forwarded.realIPField) }
        } else if !forwarded.realIPField.isEmpty {
            forwarded = ForwardedVisitor()
            clientHost = Array(owner.peerHost.utf8)
        }
    }

    private var keepsRealIP: Bool { withHeadBytes { ForwardedVisitor.isOnlyInRealIP(head, $0) } }

    private func isLastVisitor(_ address: Span<UInt8>) -> Bool {
        let host = clientHost
        return forwarded.isKnown(address, host: host.span)
    }

    private func serve() {
        var edits = listener.settings.origin.flatMap { origin in withHeadBytes { origin.edits(head, $0) } }
        if listener.settings.link != nil { edits = withHeadBytes { [edits] in LinkCookie.removing(head, $0, besides: edits) } }
        if let gate = service.settings.gate { edits = withHeadBytes { [edits] in gate.removingKeys(head, $0, besides: edits) } }
        if let visitor { edits = VisitorAddress.edits(naming: visitor, head, besides: edits) }
        let replacesRealIP = head.contains(.xRealIP) && !forwarded.realIPField.isEmpty && !keepsRealIP
        if replacesRealIP { edits = ForwardedVisitor.removingRealIP(head, besides: edits) }
        if edits != nil { ExchangeRules.edit(self, edits) }
        if let routes = listener.routes { return follow(routes) }
        sendToService()
    }

    private func follow(_ routes: RoutedServices) {
        switch withHeadBytes({ routes.choose(head, $0, preferring: dedicated == nil ? nil : service) }) {
        case .failure(let error): respondError(error)
        case .success(let chosen):
            // A connection with a login belongs to the previous service.
            if chosen !== service, let dedicated, dedicated.isIdle { dedicated.giveUp() }
            service = chosen
            sendToService()
        }
    }

    private func sendToService(alone: Bool = false) {
        if place != .holding { queueRound = service.queue.enter() }
        place = .holding
        if let dedicated, dedicated.isIdle {
            usedKeptConnection = true
            return proceed(with: dedicated)
        }
        let logsIn = head.contains(.authorization) && withHeadBytes { ConnectionLogin.isAttempted(head, $0) }
        let mayNegotiate = context.settings.isServiceSecure && service.pool.count == 0 && !logsIn
        guard service.http2.suits(isUpgrade: head.upgradePresent, isGRPC: head.isGRPC, mayNegotiate: mayNegotiate) else {
            return sendOverHTTP1()
        }
        let isShared = !alone && !logsIn && withHeadBytes { service.http2.mayShare(head, $0) }
        service.http2.open(for: self, isShared: isShared) { [self] outcome in
            switch outcome {
            case .stream(let stream): send(over: HTTPUpstream(stream, pool: nil, isReused: true))
            case .http1(let channel?): send(overNew: service.upstream(over: channel))
            case .http1(nil): if isRouting { sendOverHTTP1() }
            case .failed(let error): if isRouting { dialFailed(error) }
            }
        }
    }

    private func send(overNew upstream: HTTPUpstream) {
        if isRouting {
            let slots = service.context.settings.isServiceSecure ? nil : service.slots
            slotWait = (slots?.beginWait(), service.parked.beginWait())
        }
        send(over: upstream)
    }

    private func send(over upstream: HTTPUpstream) {
        usedKeptConnection = false
        if isRouting { begin(on: upstream) } else { upstream.closeIfIdle() }
    }

    private func begin(on upstream: HTTPUpstream) {
        guard let upstream = upstream as? ServiceUpstream else { return proceed(with: upstream) }
        guard head.mayEndServiceConnection else { return proceed(with: upstream) }
        let request = BodyMachine.Request(isAdmitted: head.hasAdmissionMark, isGetOrHead: head.method == .get || head.method == .head)
        switch service.reuse.decide(request) {
        case .probe: probe(over: upstream)
        case .proceed(let ending):
            upstream.ending = ending
            proceed(with: upstream)
        }
    }

    /// Lends the request's connection to the probe, and takes another afterwards.
    private func probe(over upstream: HTTPUpstream) {
        var host = context.settings.hostHeader
        if host.isEmpty, let range = head.hostRange { host = withHeadBytes { [UInt8](copying: $0.extracting(range)) } }
        if host.isEmpty { host = context.settings.missingHost }
        awaitsProbe = true
        service.reuse.probe(over: upstream.takeChannel(), ProbeMachine(pathPrefix: context.settings.targetPrefix, host: host)) { [self] in
            guard awaitsProbe else { return }
            awaitsProbe = false
            slotWait = nil
            sendToService()
        }
    }

    private var isUnrepeatable: Bool { !head.method.isIdempotent || hasLongBody }

    private func sendOverHTTP1() {
        if isUnrepeatable, service.settings.keepsSurplus, !service.reuse.permitsReuse() { return proceedWithNewConnection() }
        // A long body can't be sent again when a kept connection turns out to be dead.
        let isFresh = service.pool.next.map { context.loop.now - $0.idleSince < HTTPUpstream.doubtAfter } ?? false
        if head.method.isIdempotent || !hasLongBody || isFresh, runs < RunCount.max - 1, let kept = service.pool.take() {
            usedKeptConnection = true
            begin(on: kept)
        } else {
            proceedWithNewConnection()
        }
    }

    private func proceedWithNewConnection() {
        dial = service.dial { [self] result in
            dial = nil
            switch result {
            case .success(let upstream): send(overNew: upstream)
            case .failure(let error): if isRouting { dialFailed(error) }
            }
        }
    }

    private func dialFailed(_ error: DialError) {
        if error.followsAccept { return turnedAway { $0.unreachable(error) } }
        leaveQueue(freesSlot: false)
        unreachable(error)
    }

    /// A new connection has ended unanswered. If the service has others, it is probably full, and the request waits for one of those.
    private func turnedAway(otherwise fail: @escaping (ServiceConnection) -> Void) {
        slotWait = nil
        guard service.queue.hasOthers, !wasTurnedAway, runs < RunCount.max - 1 else {
            leaveQueue(freesSlot: false)
            return fail(self)
        }
        wasTurnedAway = true
        place = .waiting
        service.metrics.slotWaits += 1
        service.queue.wait(self) { [self] hasSlot in
            place = .outside
            if hasSlot { sendToService() } else { fail(self) }
        }
        service.queue.leave(enteredIn: queueRound, freesSlot: false)
    }

    private func leaveQueue(freesSlot: Bool) {
        let left = place
        place = .outside
        switch left {
        case .outside: break
        case .holding: service.queue.leave(enteredIn: queueRound, freesSlot: freesSlot)
        case .waiting: service.queue.cancel(self)
        }
    }

    /// A webhook that finds its service down can only be replayed if its body was captured.
    private var awaitsBodyToCapture: Bool {
        guard capture != nil, !comesFromOurs, !hasLongBody, context.loop.now - summary.started < .seconds(1) else { return false }
        return hasBodyToSend && keptBytes < head.length + Int(head.contentLength ?? 0)
    }

    override func routingTimedOut() {
        if let error = delayedError.take() { return unreachable(error) }
        if HeldBody.cancel(self) { respondError(WebhookGate.timeout) }
    }

    private func unreachable(_ error: DialError) {
        if awaitsBodyToCapture {
            delayedError = error
            return limitRouting(until: context.loop.now + .milliseconds(20))
        }
        service.logger.warn(.proxyHTTP, "service unreachable") {
            $0.field("endpoint-id", service.endpoint)
            $0.field("addr", service.target)
            $0.field("err", error.description)
            let advice = TLSAdvice.forService(error.description) ?? ContainerAdvice.hint(for: service.target)
            if let advice { $0.field("hint", advice) }
        }
        if let other = withHeadBytes({ listener.routes?.replacement(for: service, head, $0, started: summary.started) }) {
            service = other
            return sendToService()
        }
        if case .timedOut = error {
            respondUnreached(.connectTimeout)
        } else {
            respondUnreached(HTTPError(status: 502, reason: "upstream unreachable", cause: .serviceUnreachable))
        }
    }

    /// A connection that was kept may have been closed by the service just when the request went out: worth one more, on a
    /// new connection.
    override func upstreamFailed(_ failure: UpstreamFailure) -> Bool {
        if case .broke(_, let stale as ServiceUpstream) = failure { stale.closedByService() }
        guard case .broke(let isRepeatable, let stale) = failure else { return false }
        service.reuse.mayHaveRestarted()
        guard isRepeatable else {
            leaveQueue(freesSlot: stale != nil)
            return false
        }
        if let stream = stale?.channel as? HTTP2Channel, summary.attempts < (stream.wasRefused ? Self.refusalsMax : 2) {
            sendToService(alone: !stream.wasRefused)
        } else if usedKeptConnection {
            proceedWithNewConnection()
        } else if stale == nil {
            turnedAway { $0.respondDropped() }
        } else {
            respondDropped()
        }
        return true
    }

    /// Another agent may have more luck.
    private func respondDropped() { respondUnreached(HTTPError(status: 502, reason: "upstream unreachable", cause: .serviceDisconnected)) }

    override func happened(_ event: HTTPEvent) {
        guard event == .becameStream else { return }
        leaveQueue(freesSlot: false)
        owner.becameRaw()
    }

    override func willRespond(status: Int, head: borrowing Head, bytes: Span<UInt8>) {
        if isLogged { log.keep(response: head, bytes) }
        capture?.status = status
        capture?.setHead(bytes, of: .response)
        // The agent's own answers have no first byte.
        guard summary.firstByte != nil else { return }
        if listener.settings.suggestsRewrite { adviseOnHost(status) }
        if let wait = slotWait.take() {
            wait.idle?.answered()
        } else if !service.context.settings.isServiceSecure {
            service.slots?.noteAnswer(since: summary.started)
        }
    }

    private func adviseOnHost(_ status: Int) {
        guard listener.advice.isDue(
            status: status, isGet: head.method == .get, isSameOrigin: withHeadBytes { OriginRewrite.isSameOrigin(head, $0) })
        else { return }
        let takesFlags = SSHInvitee(ProgramEnvironment.variables) == nil
        let rewrite = "add --host-header rewrite, with a guard such as --basic-auth: the service may then trust every visitor as local"
        let remedy = takesFlags ? rewrite : "add the public name to its allowed hosts"
        listener.logger.warn(.main, "the service may be refusing its public host name") {
            $0.field("endpoint-id", listener.endpoint)
            $0.field("hint", "it answered \(status); if it is a development server, \(remedy)")
        }
    }

    private func warnOfRefusedResponse() {
        guard let reason = summary.reason else { return }
        service.logger.warn(.proxyHTTP, "response refused") {
            $0.field("endpoint-id", service.endpoint)
            $0.field("addr", service.target)
            $0.field("err", reason)
        }
    }

    override func exchangeFinished() {
        slotWait = nil
        awaitsProbe = false
        wasTurnedAway = false
        leaveQueue(freesSlot: dedicated == nil)
        _ = HeldBody.cancel(self)
        link.take()?.finished(self)
        warnOfRefusedResponse()
        let duration = context.loop.now - summary.started
        service.metrics.requestEnded(
            method: head.method, status: summary.status, latency: duration, requestBytes: summary.requestBodyBytes,
            responseBytes: summary.responseBodyBytes)
        capture?.finish(summary, after: duration)
        service.watch?.screen?.requestEnded(on: self, after: duration, isReplay: isReplay)
        if isLogged { writeAccessLog() }
        owner.carried(bodyBytes: summary.requestBodyBytes &+ summary.responseBodyBytes)
        if owner.isRetired { finishSoon() }
        owner.exchangeEnded()
    }

    private func writeAccessLog() {
        let hidden = head.contains(.xPikoHide) ? withHeadBytes { HiddenFields.names(head, $0) } : []
        log.write(
            LoggedRequest(summary, endpoint: service.endpoint, hidden: hidden), on: self, to: service.logger, service.settings.accessLog,
            client: visitor ?? withHeadBytes { VisitorAddress.peerOfServer(head, $0) }
        ) { $0.field("endpoint-id", service.endpoint) }
        log.forgetResponse()
    }

    override func connectionClosed() {
        link.take()?.finished(self)
        service.http2.cancel(for: self)
        slotWait = nil
        awaitsProbe = false
        dial?.cancel()
        dial = nil
        leaveQueue(freesSlot: true)
        owner.remove(self)
    }
}

extension HTTPService {
    /// The service's address, for logs.
    var target: String { dialer.target }
}
