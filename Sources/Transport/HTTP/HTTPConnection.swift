// The server side of an HTTP/1.x connection: reads request heads, asks its subclass for each where it goes, and then either
// carries the exchange to an upstream connection and back (HTTPConnection+Exchange.swift), answers by itself
// (HTTPConnection+Respond.swift), or hands the connection over (to a tunnel, a relay, another process). The worker's ports
// and the agent's streams are subclasses of it.
//
// One request is served at a time; what comes behind it waits in `input`, bounded, with reading paused beyond the bound.
//
//     readingHead ──head whole──► routing ──proceed──► exchanging ──response and request whole──► readingHead
//        ▲  │                      │  │ └──moveAway──► detaching ──► dead      │  └──101──► dead (a Relay owns both)
//        │  └── end, error, time   │  └──takeOver──► dead                      │
//        │        ▼                ▼                                           ▼
//        └──── draining ◄───── respond ◄────────────────────── response whole, request not
//                 └── too much, time ──► dead
//
// `input` holds, from its front: the head of the request that is served (kept until the exchange ends, for a retry and the
// access log), then what was not yet handled, from `inputOffset` on.

public import PikoBase
public import PikoMemory
public import PikoReactor
public import PikoWire

/// Why an upstream did not serve a request.
public enum UpstreamFailure {
    /// It broke. `isRepeatable`: the request may be sent again. `stale`: the connection had been kept; those that were kept for longer are
    /// gone too, most likely.
    case broke(isRepeatable: Bool, stale: HTTPUpstream?)
    /// A process or node of ours has not tried it. It can be sent again, whatever it is.
    case declined
    /// An agent could not reach its service, which got nothing of it: the same holds. The status is for the client when there is no other.
    case unreached(status: Int)
    /// The service took the request and closed the connection. The request may run once more.
    case dropped
}

/// What counters and logs are told.
public enum HTTPEvent: Equatable, Sendable {
    /// A request could not be parsed and was answered with the status; the connection closes.
    case headRefused(status: Int)
    /// The request is about to be cut: its body comes more slowly than it may.
    case bodyTooSlow
    /// More bytes came while the request was being routed: `keptBytes` has grown.
    case keptMore
    /// An upgrade was agreed to: the connection carries bytes from now on. `exchangeFinished` and `connectionClosed` follow at its end.
    case becameStream
}

/// One accepted HTTP connection. Subclasses route its requests.
open class HTTPConnection: ChannelDelegate {
    enum State {
        case readingHead, routing, exchanging, draining, detaching, dead
    }

    public let context: HTTPContext
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    public internal(set) final var channel: Channel
    /// The client's address as text, for X-Forwarded-For and logs.
    public final var clientHost: [UInt8]
    /// What becomes of what requests say about how they came.
    public final var forwarding = Forwarding.append
    /// Whether another process or node of ours sent the request, which may hold its body back until it is told that it is served.
    @safe @exclusivity(unchecked) public final var comesFromOurs = false
    /// Whether the client came over TLS, for what is said of that.
    @safe @exclusivity(unchecked) public final var isSecure = false
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    @usableFromInline final var storedHead = Head()
    /// The request that is being served; valid from `requestArrived` to `exchangeFinished`.
    @inlinable public final var head: Head { storedHead }
    /// What it is known by.
    public final var trace: RequestTrace { exchange.trace }
    /// Fields to add to its response, and cookies to drop; to be set by `willRespond` at the latest.
    public final var responseEdits = ResponseRewrite()
    /// Set before `proceed` if a route chose its endpoint.
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    public final var routed: RoutedRequest?
    /// Whether the inspector sent it.
    @safe @exclusivity(unchecked) public final var isReplay = false
    /// How often it may have reached a service.
    public final var runs: Int { exchange.runs }
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    @usableFromInline final var storedSummary = ExchangeSummary()
    /// What became of it so far.
    @inlinable public internal(set) final var summary: ExchangeSummary {
        get { storedSummary }
        _modify { yield &storedSummary }
    }

    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    final var state = State.readingHead
    /// The rest of what is known of the request, and its response.
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    final var exchange = Exchange()
    /// What it is at, for those who watch. Once its channel is a byte stream's, it is at nothing else.
    public final var stateName: String { state == .dead ? "stream" : "\(state)" }
    /// The client's address as text.
    public final var clientText: String { String(decoding: clientHost, as: UTF8.self) }
    @usableFromInline final var input = ByteBuffer()
    final var inputOffset = 0
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    final var parser = HeadParser(kind: .request)
    /// What carries the connection's bytes since it became a byte stream.
    public final var relay: Relay?
    private final let isFromOurs: Bool
    /// Whether the request has a body that has not been sent on as a whole.
    public final var hasBodyToSend: Bool { !exchange.request.isDone }
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    final var upstream: HTTPUpstream?
    /// The upstream connection on which this client has logged in. It closes with this connection.
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    public internal(set) final var dedicated: HTTPUpstream?
    /// Whether the client may get another response on this connection.
    final var keepsAlive = true
    final var inputEnded = false
    /// Once the client has ended its side: whether it has left.
    final var departure: HalfCloseWatch?
    final var isReadPaused = false
    /// How fast its bytes may go; nil: without a limit. To be set while a request is routed.
    public final var pace: (any TransferPace)?
    /// Whether the pace has stopped the exchange.
    final var isHeld = false
    /// Whether `startPumps` is going to be called.
    final var pumpsSoon = false
    final var drained = 0
    final var lastProgress = Instant(nanoseconds: 0)
    /// When the upstream was seen last not to take what a pump brought from the client.
    final var lastBlocked = Instant(nanoseconds: 0)
    /// When the client was last seen to take what waits for it, and how much it had taken in all; nil: nothing waited.
    final var lastTaken = Instant(nanoseconds: 0)
    final var takenThen: UInt64?
    /// Whether a request waits until the client has taken the answers to those before it.
    private final var isBlocked = false
    /// Whether an idle connection still has the buffers of its last request.
    private final var holdsMemory = false
    private final var isAdvancing = false
    /// Whether the connection leaves this loop before its next request.
    private final var movesAtBoundary = false
    private final var timer: CallbackTimer?

    /// Takes over the channel. `input`: bytes that were read from it before (a connection that moved here). `isFromOurs`: a process or
    /// node of ours is at its other end, which puts its own lines to heads that have passed the limits there.
    public init(
        _ context: HTTPContext, channel: Channel, clientHost: [UInt8], isFromOurs: Bool = false, input: consuming ByteBuffer = ByteBuffer()
    ) {
        self.context = context
        self.channel = channel
        self.clientHost = clientHost
        self.input = input
        self.isFromOurs = isFromOurs
        super.init()
        timer = CallbackTimer(context.loop) { [unowned self] in self.timerFired() }
        channel.delegate = self
    }

    /// Starts to serve. `isKept`: the connection has served requests elsewhere, and may be idle.
    public final func start(isKept: Bool = false) {
        lastProgress = context.loop.now
        channel.resumeReading()
        setTimer(after: isKept && input.isEmpty ? context.settings.idleTimeout : context.settings.headTimeout)
        if !input.isEmpty { advance() }
    }

    /// Bytes that the running exchange or byte stream has carried so far.
    public final var carriedBytes: (received: UInt64, sent: UInt64) {
        if let relay { return relay.carriedBytes }
        let sent = upstream.map { exchange.response.pumped(from: $0.channel) } ?? 0
        return (summary.requestBodyBytes &+ exchange.request.pumped(from: channel), summary.responseBodyBytes &+ sent)
    }

    // MARK: For subclasses

    /// A request's head came whole. Must lead, now or later, to exactly one of `proceed`, `respond…`, `moveAway`,
    /// `takeOver` or `drop`.
    open func requestArrived() {}

    /// Whether all requests on this connection come from one client. If not, a login lasts for one request.
    open var servesOneClient: Bool { withHeadBytes { ConnectionLogin.isDedicated(head, $0) } }

    /// The client speaks HTTP/2. True: the subclass has called `takeOver`. False: the client gets an error.
    open func prefaceArrived() -> Bool { false }

    /// How many bytes of a path on the request's host a route matches. Nil if none does.
    open func routeLength(of path: [UInt8]) -> Int? { nil }

    /// We are about to answer with an error of our own.
    open func willRefuse(_ error: HTTPError) {}

    /// What the request was sent to did not serve it, and has answered nothing. True means that the subclass routes it again, as in
    /// `requestArrived`. False: it is answered with 502.
    open func upstreamFailed(_ failure: UpstreamFailure) -> Bool { false }

    /// A final response's head is about to be forwarded or was made here (`head` nil). For the access log.
    open func willRespond(status: Int, head: borrowing Head, bytes: Span<UInt8>) {}

    /// The exchange is over; `head`, `summary` and the head's bytes are still those of its request.
    open func exchangeFinished() {}

    /// The connection is over, by whatever way but `moveAway` and `takeOver`.
    open func connectionClosed() {}

    /// Something happened that only counters and logs are interested in.
    open func happened(_ event: HTTPEvent) {}

    /// `moveAway` or `moveSoon` is done: the socket and every byte read from it that was not yet served.
    open func movedAway(descriptor: consuming OwnedDescriptor, input: Span<UInt8>) {}

    /// The decision about the routed request takes a while: after `routingTimeout`, the request is answered with 504.
    public final func limitRouting() {
        guard state == .routing, context.settings.routingTimeout != .zero else { return }
        setTimer(at: lastProgress + context.settings.routingTimeout)
    }

    /// The decision may take until then; `routingTimedOut` follows.
    public final func limitRouting(until deadline: Instant) {
        if state == .routing { setTimer(at: deadline) }
    }

    /// The time for the decision is over.
    open func routingTimedOut() { respondError(.routingTimeout) }

    /// Bytes that were read and are kept.
    public final var keptBytes: Int { input.count }

    /// Whether a request waits for the subclass's decision.
    public final var isRouting: Bool { state == .routing }

    /// Whether the connection serves nothing at the moment and could be closed without loss.
    public final var isIdle: Bool { state == .readingHead && input.isEmpty }

    /// Whether anything came behind the request that is served.
    final var hasMoreInput: Bool { exchange.request.isDone && inputOffset < input.count }

    /// Whether the connection is over.
    public final var isDead: Bool { state == .dead }

    /// Calls `body` with the bytes of the served request's head, to which `head`'s ranges refer.
    @inlinable public final func withHeadBytes<Result, Failure: Error>(
        _ body: (Span<UInt8>) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        try input.withSpan(0..<head.length, body)
    }

    /// Whether the client has finished sending: whoever takes the channel over is not told that again.
    public final var clientHasEnded: Bool { inputEnded }

    /// Lets go of the channel: the caller owns it, and what was read behind the head, which is appended to `leftover`.
    public final func takeOver(leftover: inout ByteBuffer) -> Channel {
        precondition(state == .routing || state == .readingHead, "takeOver within an exchange")
        leftover.append(input.span.extracting(inputOffset..<input.count))
        channel.delegate = nil
        die()
        return channel
    }

    /// Takes the socket out of this loop, to be served elsewhere from the request on that is being routed.
    public final func moveAway() {
        precondition(state == .routing, "moveAway outside of routing")
        detach()
    }

    /// Whether the connection can go on in another process: the state of TLS can't.
    public final var canMove: Bool { channel is Stream }

    /// Takes the socket out of this loop at the next boundary between two requests: at once when none is served. A connection
    /// that can't move says `Connection: close` with its next response instead.
    public final func moveSoon() {
        guard canMove else {
            // A link's channel can close while it is idle without losing a request.
            let idle = channel is LinkChannel ? .milliseconds(100) : context.settings.idleTimeout
            return finishSoon(quiet: idle == .zero ? .seconds(86_400) : idle)
        }
        movesAtBoundary = true
        if state == .readingHead, !isAdvancing { detach() }
    }

    private func detach() {
        guard let stream = channel as? Stream else { preconditionFailure("only a socket can move") }
        state = .detaching
        // What is queued goes out first, for which the client has its usual time.
        takenThen = nil
        _ = clientTakes()
        setTimer(after: context.settings.writeTimeout)
        stream.detach()
    }

    /// Closes the connection, after what is queued was sent. A request in progress is cut.
    public final func close() {
        guard state != .dead else { return }
        if let upstream { upstream.discard() }
        upstream = nil
        die()
        channel.extendLinger(to: context.settings.writeTimeout.orUnlimited)
        channel.close()
        connectionClosed()
    }

    /// Ends the connection with a reset.
    public final func drop() {
        guard state != .dead else { return }
        if let upstream { upstream.discard() }
        upstream = nil
        die()
        channel.abort()
        connectionClosed()
    }

    /// The next response is the last: it says `Connection: close`. An idle connection closes once nothing has come for `quiet`:
    /// a request that is on its way meanwhile is served.
    public final func finishSoon(quiet: Duration) {
        let wasKept = keepsAlive
        keepsAlive = false
        guard isIdle else {
            // The response that goes out does not say it any more: the one to a request behind it will.
            if wasKept, exchange.hasResponded, state == .exchanging { exchange.lingers = quiet }
            return
        }
        (channel as? TLSChannel)?.closeReason = .dismissed
        let end = lastProgress + quiet
        if end <= context.loop.now { close() } else { setTimer(at: end) }
    }

    /// The same, and an idle connection closes at once.
    public final func finishSoon() { finishSoon(quiet: .zero) }

    final func die() {
        state = .dead
        timer?.cancel()
        timer = nil
        departure = nil
        dedicated.take()?.retire()
        input = ByteBuffer()
        inputOffset = 0
    }

    // MARK: From the client's channel

    public override final func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        switch state {
        case .readingHead:
            Heap.prefetch(self, bytes: HTTPContext.connectionBytes)
            if input.isEmpty { setTimer(after: context.settings.headTimeout) }
            input.append(bytes.span)
            advance()
        case .routing, .detaching:
            keep(bytes.span)
            if let held = exchange.held { held.arrived(at: self) } else { happened(.keptMore) }
        case .exchanging:
            exchangeReceived(bytes.span)
        case .draining:
            drain(bytes.span)
        case .dead:
            break
        }
    }

    /// Keeps what can't be handled yet, and stops reading when it is much.
    final func keep(_ bytes: Span<UInt8>) {
        input.append(bytes)
        if input.count - head.length > context.settings.pipelineBytesMax { pauseClient() }
    }

    final func pauseClient() {
        guard !isReadPaused else { return }
        isReadPaused = true
        channel.pauseReading()
    }

    final func resumeClient() {
        guard isReadPaused else { return }
        isReadPaused = false
        lastBlocked = context.loop.now
        channel.resumeReading()
    }

    public override final func channelEnded(_ channel: Channel) {
        inputEnded = true
        switch state {
        case .readingHead where isBlocked:
            break
        case .readingHead, .draining:
            close()
        case .routing:
            clientEndedSide()
        case .exchanging:
            clientEndedInExchange()
            clientEndedSide()
        case .detaching, .dead:
            break
        }
    }

    public override final func channelEnding(_ channel: Channel) { clientEndedSide() }

    public override final func channelDrained(_ channel: Channel) {
        lastProgress = context.loop.now
        if !isHeld { upstream?.channel.resumeReading() }
        guard isBlocked else { return }
        isBlocked = false
        setTimer(after: context.settings.headTimeout)
        resumeClient()
        advance()
    }

    public override final func streamPumped(_ stream: Stream) { requestPumped() }

    public override final func channelFailed(_ channel: Channel, error: ChannelError) {
        guard state != .dead else { return }
        let wasServing = state == .exchanging || state == .routing
        let cause = channel.cutCause(after: error)
        discardUpstream(for: cause)
        if wasServing {
            summary.noteCut(at: .client, for: cause)
            exchangeFinished()
        }
        die()
        connectionClosed()
    }

    public override final func streamDetached(_ stream: Stream, descriptor: consuming OwnedDescriptor, unsent: Span<UInt8>) {
        var moving = ByteBuffer()
        swap(&moving, &input)
        die()
        movedAway(descriptor: descriptor, input: moving.span)
    }

    // MARK: Reading heads

    /// Serves what waits in `input`, head after head. Not recursive: an exchange that ends within the call lets the loop
    /// go on.
    final func advance() {
        guard !isAdvancing else { return }
        isAdvancing = true
        defer { isAdvancing = false }
        while state == .readingHead {
            // Answers that the client does not take are not added to.
            guard input.isEmpty || channel.isWritable else {
                block()
                return
            }
            if !parser.isInsideHead {
                let limits = context.settings.headLimits
                parser.limits = isFromOurs ? limits.withLinesOfOurs : limits
            }
            do {
                guard try parser.parse(input.span, into: &storedHead) == .complete else {
                    if inputEnded { close() }
                    return
                }
            } catch {
                if !(beginsWithPreface && prefaceArrived()) { refuse(error) }
                return
            }
            inputOffset = head.length
            beginRequest()
            requestArrived()
            if let departure { departure.requestBegan() } else if inputEnded { clientEndedSide() }
        }
    }

    /// Whether the connection's first bytes are those of HTTP/2.
    private var beginsWithPreface: Bool {
        guard summary.started.nanoseconds == 0 else { return false }
        return input.withSpan(0..<input.count) { HTTP2Session.isPrefaceStart($0) }
    }

    private func block() {
        isBlocked = true
        pauseClient()
        takenThen = nil
        _ = clientTakes()
        setTimer(after: context.settings.writeTimeout)
    }

    private func beginRequest() {
        let head = head
        if responseEdits.changesFields { responseEdits = ResponseRewrite() }
        summary = ExchangeSummary()
        summary.started = context.loop.now
        lastProgress = context.loop.now
        keepsAlive = keepsAlive && head.isPersistent
        exchange = Exchange(head, input.span.extracting(0..<head.length), at: context.loop.now)
        if context.settings.makesTraces { exchange.trace.complete(using: &context.traceNumbers) }
        state = .routing
        setTimer(at: .never)
        if input.count - head.length > context.settings.pipelineBytesMax { pauseClient() }
    }

    /// The exchange is over and both its messages are whole: the next request may come.
    final func next() {
        input.consume(inputOffset)
        inputOffset = 0
        parser.reset()
        state = .readingHead
        if movesAtBoundary, keepsAlive, !inputEnded || !input.isEmpty {
            detach()
            return
        }
        if input.isEmpty {
            if inputEnded || !keepsAlive && exchange.lingers == .zero {
                close()
                return
            }
            lastProgress = context.loop.now
            holdsMemory = true
            setTimer(after: keepsAlive ? Self.memoryTime : exchange.lingers)
        } else {
            setTimer(after: context.settings.headTimeout)
        }
        resumeClient()
        advance()
    }

    // MARK: Time

    final func setTimer(after duration: Duration) {
        setTimer(at: duration == .zero ? .never : context.loop.now + duration)  // moving a timer later is cheaper than cancelling it
    }

    /// How long a connection without a request keeps its buffers for the next one.
    private static let memoryTime = Duration.seconds(1)

    /// Gives the buffers back: ten thousand idle clients hold nothing but their sockets.
    private func becomeIdle() {
        holdsMemory = false
        input.releaseIfEmpty()
        storedHead = Head()
        let idleTimeout = context.settings.idleTimeout
        if idleTimeout != .zero { setTimer(at: max(lastProgress + idleTimeout, context.loop.now)) }
    }

    final func setTimer(at instant: Instant) {
        timer?.schedule(at: instant)
    }

    /// Whether the client took, within the time for it, some of what waits for it.
    final func clientTakes() -> Bool {
        let now = context.loop.now
        let taken = channel.sendingMark
        if taken == nil || taken != takenThen { lastTaken = now }
        takenThen = taken
        let time = context.settings.writeTimeout
        return time == .zero || now - lastTaken < time
    }

    private func timerFired() {
        switch state {
        case .readingHead:
            if isBlocked {
                if clientTakes() { setTimer(after: context.settings.writeTimeout) } else { drop() }
            } else if !input.isEmpty {
                refuse(HTTPError(status: 408, reason: "request head took too long"))
            } else if holdsMemory, keepsAlive {
                becomeIdle()
            } else {
                if keepsAlive { (channel as? TLSChannel)?.closeReason = .tooSlow }
                close()
            }
        case .draining:
            close()
        case .exchanging:
            exchangeTimer()
        case .routing:
            routingTimedOut()
        case .detaching:
            if clientTakes() { setTimer(after: context.settings.writeTimeout) } else { drop() }
        case .dead:
            break
        }
    }
}
