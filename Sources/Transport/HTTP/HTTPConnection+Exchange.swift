// The exchange: a request goes to an upstream connection, its response comes back, both streamed with back-pressure.
//
// What is forwarded is what was understood: heads are rewritten, bodies are re-framed, and nothing behind a message's end is
// ever passed on. A response whose length is not known goes out in chunks, so that the client can tell its end from a cut.
// An upgrade becomes a byte stream only when the upstream has said 101 to a request that asked for it.
//
// A request may be sent again, on another upstream connection, as long as no byte of a response came and its body is still there: when its
// method is idempotent (RFC 9110 section 9.2.2), or nothing of it was taken.

internal import PikoBase
internal import PikoMemory
internal import PikoReactor
public import PikoWire

extension HTTPConnection {
    // MARK: Request

    /// Sends the routed request to `upstream` and carries the exchange.
    ///
    /// `passage`: for whom it is. `mayBeDeclined`: whoever gets it may say that it was not tried, and says when a long body may come: none
    /// of that is sent before, so that the request can still go elsewhere. So it is with all processes and nodes of ours.
    public final func proceed(with upstream: HTTPUpstream, as passage: Passage = .service, mayBeDeclined: Bool = false) {
        precondition(state == .routing, "proceed outside of routing")
        state = .exchanging
        self.upstream = upstream
        upstream.connection = self
        if dedicated != nil || head.contains(.authorization) { dedicateIfNeeded(upstream) }
        exchange.passage = passage
        exchange.mayBeDeclined = mayBeDeclined || passage.isOurs
        exchange.retention = retention(upstream)
        if head.isGRPC { exchange.callDeadline = callDeadline(upstream) }
        exchange.isGivenUp = false
        summary.attempts += 1
        summary.outcome = .completed
        summary.firstByte = nil
        lastProgress = context.loop.now
        exchange.rateStart = context.loop.now
        exchange.rateBytes = summary.requestBodyBytes
        let isDoubtful = upstream.beginExchange(context.settings.responseHeadLimits)
        writeRequestHead(to: upstream)
        if !exchange.holdsBody { sayContinue() }
        sendWaitingBody()
        guard state == .exchanging else { return }
        if inputEnded, !exchange.request.isDone { clientEndedInExchange() }
        guard state == .exchanging else { return }
        exchange.protectBodies(client: channel, upstream: upstream.channel)
        upstream.channel.resumeReading()
        if !exchange.request.isDone, !exchange.holdsBody { resumeClient() }
        let timeout = exchange.responseTimeout(context)
        if isDoubtful {
            setTimer(after: timeout == .zero ? HTTPUpstream.doubtTime : min(HTTPUpstream.doubtTime, timeout))
        } else {
            awaitHead()
        }
    }

    /// Keeps a connection with a login away from other clients.
    private func dedicateIfNeeded(_ upstream: HTTPUpstream) {
        if dedicated !== upstream { dedicated.take()?.retire() }
        guard withHeadBytes({ ConnectionLogin.isAttempted(head, $0) }) else { return }
        upstream.isDedicated = true
        if let stream = upstream.channel as? HTTP2Channel { return stream.retireConnection() }
        if servesOneClient { dedicated = upstream } else { upstream.retires = true }
    }

    /// What becomes of the request's body.
    private func retention(_ upstream: HTTPUpstream) -> Exchange.Retention {
        if exchange.request.isDone { return .none }
        // An HTTP/2 service may refuse any stream, so the start of a long body is kept for it too.
        if hasLongBody, !(upstream.channel is HTTP2Channel) { return exchange.mayBeDeclined ? .held : .none }
        // A connection that was kept may be closed just as the request goes out.
        return (exchange.mayBeDeclined || upstream.mayBeStale) && !exchange.bodyWasSent ? .kept : .none
    }

    private func writeRequestHead(to upstream: HTTPUpstream) {
        var rewrite = RequestRewrite()
        let (settings, head) = (context.settings, head)
        rewrite.keepsAuthorization = settings.keepsAuthorization
        rewrite.keepsEndpoint = settings.keepsEndpoint
        (rewrite.keepsReplay, rewrite.routed, rewrite.edits) = (isReplay, routed, exchange.edits)
        (rewrite.forwarding, rewrite.isSecure, rewrite.comesFromOurs) = (forwarding, isSecure, comesFromOurs)
        if settings.makesTraces { rewrite.trace = trace }
        switch exchange.passage {
        case .service, .serviceAfterNode:
            rewrite.client = exchange.passage == .service ? clientHost : []
            (rewrite.forward, rewrite.fields) = (settings.marksForwarded, exchange.ownFields)
        case .sibling(let fields):
            rewrite.keepsAuthorization = true
            rewrite.keepsEndpoint = true
            rewrite.keepsNode = true
            rewrite.fields = fields
        case .node(let fields):
            rewrite.client = clientHost
            rewrite.keepsEndpoint = true
            rewrite.fields = fields
        }
        if exchange.holdsBody { rewrite.fields += Self.expectField }
        if upstream.marksDetour { rewrite.fields += Self.detourField }
        if exchange.runs > 0, exchange.mayBeDeclined { rewrite.fields += RunCount.field(exchange.runs) }
        if dedicated != nil, settings.announcesDedication { rewrite.fields += ConnectionLogin.dedicatedField }
        rewrite.connection = upstream.announce(for: exchange)
        rewrite.isAdmitted = exchange.isAdmitted && (exchange.passage.isOurs || upstream.takesAdmissionMark)
        rewrite.framing = exchange.framing
        rewrite.targetPrefix = settings.targetPrefix
        rewrite.isPrefixBare = head.contains(.xPikoPrefix) && AddressRestoration.isPrefixBare(for: self)
        rewrite.host = settings.hostHeader.isEmpty && head.hostRange?.isEmpty ?? true ? settings.missingHost : settings.hostHeader
        rewrite.countsAsPass = settings.countsForwards && !exchange.passage.isSibling && exchange.passage != .serviceAfterNode
        HeadWriter.writeRequest(head, input.span.extracting(0..<head.length), rewrite: rewrite, into: &context.scratch)
        if rewrite.countsAsPass { MaxForwards.countDown(head, in: &context.scratch) }
        context.flushRequestHead(to: upstream.channel, showing: exchange.tap)
    }

    private static let expectField = Array("x-piko-expect: 100-continue\r\n".utf8)
    private static let detourField = Array("Connection: \(Direct.detourOption)\r\n".utf8)

    /// Whether more of a body comes than is kept to be sent again.
    public final var hasLongBody: Bool { head.isChunked || head.contentLength ?? 0 > UInt64(context.settings.replayBytesMax) }

    /// Whether a node or process of ours holds the request's body back.
    final var isAskedToContinue: Bool { !exchange.request.isDone && head.contains(.xPikoExpect) && (comesFromOurs || exchange.mayComeFromNode) }

    /// Tells the node or process of ours that sent the request that it is served: the body, which it holds back, may come.
    private func sayContinue() {
        guard isAskedToContinue, !exchange.saidContinue, head.minorVersion >= 1 else { return }
        exchange.saidContinue = true
        context.scratch.append("HTTP/1.1 100 Continue\r\n\r\n")
        context.flush(to: channel)
    }

    /// Whoever has the request serves it.
    private func releaseBody() {
        exchange.retention = .none
        lastProgress = context.loop.now
        sayContinue()
        sendWaitingBody()
        guard state == .exchanging, !exchange.request.isDone else { return }
        if inputEnded { clientEndedInExchange() } else { resumeClient() }
    }

    /// Forwards what came with the head.
    private func sendWaitingBody() {
        guard !exchange.request.isDone, !exchange.holdsBody, inputOffset < input.count else { return }
        var waiting = ByteBuffer()
        swap(&waiting, &input)
        let used: Int
        do {
            used = try forwardBody(waiting.span.extracting(inputOffset..<waiting.count))
        } catch {
            swap(&waiting, &input)
            badRequestBody(error)
            return
        }
        swap(&waiting, &input)
        inputOffset += used
        if exchange.keepsBody { boundKeptBody() } else if inputOffset == input.count { dropHandledInput() }
    }

    private func dropHandledInput() {
        input.truncate(to: head.length)
        inputOffset = head.length
    }

    private func boundKeptBody() {
        let bytesMax = upstream?.channel is HTTP2Channel ? HTTPSettings.streamReplayBytesMax : context.settings.replayBytesMax
        if inputOffset - head.length > bytesMax { forgetBody() }
    }

    /// The body can't be sent again.
    final func forgetBody() {
        guard exchange.keepsBody else { return }
        exchange.retention = .none
        if inputOffset == input.count { dropHandledInput() }
    }

    /// Makes ready to send the body from its beginning; false when some of it is gone.
    private func rewindBody() -> Bool {
        guard exchange.bodyWasSent else { return true }
        guard exchange.keepsBody else { return false }
        exchange.retention = .none
        inputOffset = head.length
        exchange.request.rewind(exchange.framing)
        exchange.request.attach(exchange.tap, as: .request)
        exchange.tap?.restartRequest()
        summary.requestBodyBytes = 0
        exchange.bodyWasSent = false
        return true
    }

    /// Bytes from the client during an exchange.
    final func exchangeReceived(_ bytes: Span<UInt8>) {
        guard inputOffset == input.count, !exchange.request.isDone, !exchange.holdsBody else {
            keep(bytes)
            return
        }
        do {
            let used = try forwardBody(bytes)
            if exchange.keepsBody, state == .exchanging {
                input.append(bytes.extracting(0..<used))
                inputOffset = input.count
                boundKeptBody()
            }
            if used < bytes.count { keep(bytes.extracting(used..<bytes.count)) }
            if let early = exchange.early { early.advance() }
        } catch {
            badRequestBody(error)
        }
    }

    /// Passes body bytes to the upstream and returns how many belonged to the body.
    private func forwardBody(_ bytes: Span<UInt8>) throws(HTTPError) -> Int {
        guard let upstream, !exchange.request.isDone else { return 0 }
        let (used, data) = try exchange.request.carry(bytes, to: upstream.channel, scratch: &context.scratch)
        summary.requestBodyBytes &+= UInt64(data)
        if used > 0 { exchange.bodyWasSent = true }
        lastProgress = context.loop.now
        summary.bodyPassed = context.loop.now
        pumpSoon(exchange.request.isLong(context.settings.pumpBytesMin), upstream)
        keepPace(used)
        if !upstream.channel.isWritable { pauseClient() }
        return used
    }

    private func badRequestBody(_ error: HTTPError) {
        keepsAlive = false
        if exchange.hasResponded { cut(at: .gateway, for: error.cause ?? .invalidRequest) } else { respondError(error) }
    }

    /// The client finished sending. A whole request still gets its answer (half-close).
    final func clientEndedInExchange() {
        // Whether it is whole is seen when it is sent on.
        if exchange.holdsBody { return }
        guard exchange.request.isDone else { return abandonRequest() }
        if !keepsAlive || exchange.stage == .complete || hasMoreInput { return }
        keepsAlive = false
    }

    // MARK: Response

    /// Bytes from the upstream.
    final func responseReceived(_ bytes: Span<UInt8>, from upstream: HTTPUpstream) {
        guard state == .exchanging, self.upstream === upstream else { return }
        if exchange.passage.isSibling, exchange.stage == .awaited, upstream.input.isEmpty, bytes.count > 0, bytes[0] == Self.declinedMark {
            declined(.declined)
            return
        }
        do {
            if upstream.input.isEmpty {
                let used = try consumeResponse(bytes, upstream)
                if used < bytes.count, self.upstream === upstream {
                    upstream.input.append(bytes.extracting(used..<bytes.count))
                }
            } else {
                upstream.input.append(bytes)
                var waiting = ByteBuffer()
                swap(&waiting, &upstream.input)
                let used = try consumeResponse(waiting.span, upstream)
                waiting.consume(used)
                if self.upstream === upstream { swap(&waiting, &upstream.input) }
            }
        } catch {
            badResponse(error)
            return
        }
        if exchange.stage == .body { exchange.protectBodies(client: channel, upstream: upstream.channel) }
        if let early = exchange.early { return early.advance() }
        if exchange.stage == .complete, state == .exchanging { finishResponse() }
    }

    /// Handles as much of a response as `bytes` hold; returns what was used. A head that is not whole is not used.
    private func consumeResponse(_ bytes: Span<UInt8>, _ upstream: HTTPUpstream) throws(HTTPError) -> Int {
        var used = 0
        while exchange.stage == .awaited {
            let rest = bytes.extracting(used..<bytes.count)
            if rest.isEmpty { return used }
            if summary.firstByte == nil { summary.firstByte = context.loop.now }
            guard try upstream.parser.parse(rest, into: &upstream.head) == .complete else { return used }
            let head = rest.extracting(0..<upstream.head.length)
            used += upstream.head.length
            upstream.parser.reset()
            if upstream.head.status < 200, upstream.head.status != 101 { summary.firstByte = nil }
            if upstream.head.status == 101 {
                guard exchange.wantsUpgrade, exchange.request.isDone, upstream.head.upgradePresent else {
                    throw HTTPError(status: 502, reason: "upgrade that was not asked for")
                }
                startTunnel(head: head, leftover: bytes.extracting(used..<bytes.count))
                return bytes.count
            }
            if upstream.head.status == 100, exchange.holdsBody {
                releaseBody()
                guard self.upstream === upstream else { return bytes.count }
            } else if upstream.head.status < 200 {
                forwardInterim(head, upstream)
            } else if upstream.head.status > 400, takeError(head, upstream) {
                return bytes.count
            } else if upstream.head.contains(.location), AddressRestoration.refusesLoop(upstream.head, head, for: self) {
                return bytes.count
            } else {
                try beginResponse(head, upstream, bytesBehind: bytes.count - used)
            }
        }
        guard exchange.stage == .body else { return used }
        // A body that came whole with its head is not left to a pump.
        if used == bytes.count { pumpSoon(exchange.response.isLong(context.settings.pumpBytesMin), upstream) }
        return used + (try forwardResponse(bytes.extracting(used..<bytes.count)))
    }

    /// Handles an error that an agent, sibling or node reports. Returns false if the client gets the response as it is.
    private func takeError(_ bytes: Span<UInt8>, _ upstream: HTTPUpstream) -> Bool {
        if exchange.mayBeDeclined, let refusal = UpstreamVerdict.refusal(upstream.head, bytes, exchange.passage) {
            if case .dropped = refusal { exchange.runs = RunCount.afterDrop(exchange.runs, upstream.head, bytes) }
            declined(refusal, keeping: upstream.head.contentLength == 0)
            return true
        }
        let cause = UpstreamVerdict.cause(upstream.head, bytes, exchange.passage)
        guard upstream.head.status > 500 else { return cause.flatMap { (self as? any RefusalPresenter)?.presents($0) } ?? false }
        guard let error = ErrorResponse.replacing(status: upstream.head.status, cause: cause, for: self) else { return false }
        respondError(error, by: .service)
        return true
    }

    /// Answers the routed request, which no service has answered. Whoever sent the request may have another agent for it.
    public final func respondUnreached(_ error: HTTPError) {
        if summary.outcome == .completed { summary.outcome = .service }
        summary.cause = error.cause
        let response = ErrorResponse(error)
        responseEdits.fields += response.fields + (error.cause == .serviceDisconnected ? RunCount.field(exchange.runs) : [])
        respond(status: error.status, contentType: response.contentType, fields: "x-piko-node: unreached\r\n", body: response.body.span)
    }

    /// 100 (Continue), 103 (Early Hints) and the like go on to clients that know them (RFC 9110 section 15.2).
    private func forwardInterim(_ bytes: Span<UInt8>, _ upstream: HTTPUpstream) {
        lastProgress = context.loop.now
        if upstream.head.status == 100 { exchange.serviceSaidContinue = true }
        guard head.minorVersion >= 1 else { return }
        HeadWriter.writeResponse(upstream.head, bytes, rewrite: ResponseRewrite(), into: &context.scratch)
        context.flush(to: channel)
        if !channel.isWritable { upstream.channel.pauseReading() }
    }

    private func beginResponse(_ bytes: Span<UInt8>, _ upstream: HTTPUpstream, bytesBehind: Int) throws(HTTPError) {
        let response = upstream.head
        let framing = try BodyFraming.response(response, to: head.method)
        var sendsChunks = false
        var outgoing = framing
        switch framing {
        case .chunked, .untilClose:
            // HTTP/1.0 knows no chunks: the connection's end is the response's.
            if head.minorVersion >= 1 {
                sendsChunks = true
                outgoing = .chunked
            } else {
                keepsAlive = false
                outgoing = .untilClose
                channel.resetIfDropped()
            }
        case .none, .length, .tunnel:
            break
        }
        exchange.response = BodyFlow(framing, isTolerant: true, sendsChunks: sendsChunks)
        exchange.response.attach(exchange.tap, as: .response)
        if !response.isGRPC { exchange.callDeadline = nil }
        exchange.keepsUpstream = response.isPersistent && framing != .untilClose
        exchange.stage = exchange.response.isDone ? .complete : .body
        if !exchange.request.isDone { exchange.early = EarlyAnswer(self, from: upstream) }
        decideOnConnection()
        forgetBody()
        summary.status = response.status
        summary.cause = summary.status < 400 ? nil : UpstreamVerdict.cause(response, bytes, exchange.passage)
        willRespond(status: response.status, head: response, bytes: bytes)
        var rewrite = AddressRestoration.rewrite(response, bytes, for: self)
        rewrite.keepsCause = summary.cause != nil
        rewrite.framing = outgoing
        rewrite.connection = connectionMode
        HeadWriter.writeResponse(response, bytes, rewrite: rewrite, into: &context.scratch)
        if exchange.stage != .body || !exchange.response.joinsHead(bytesBehind) { context.flush(to: exchange.early ?? channel) }
        scheduleProgress()
    }

    private func forwardResponse(_ bytes: Span<UInt8>) throws(HTTPError) -> Int {
        if bytes.count == 0 || exchange.response.isDone { return 0 }
        let target = exchange.early ?? channel
        let (used, data) = try exchange.response.carry(bytes, to: target, scratch: &context.scratch)
        summary.responseBodyBytes &+= UInt64(data)
        if exchange.response.isDone { exchange.stage = .complete }
        guard let upstream else { return used }
        if !channel.isWritable { upstream.channel.pauseReading() }
        pumpSoon(exchange.response.isLong(context.settings.pumpBytesMin), upstream)
        keepPace(used)
        return used
    }

    /// Reads nothing more of the bodies for as long as the pace asks for.
    private func keepPace(_ bytes: Int) {
        guard let pace, bytes > 0, pace.carried(bytes, goOn: { [weak self] in self?.endHold() }) else { return }
        isHeld = true
        upstream?.channel.pauseReading()
        if !exchange.request.isDone { pauseClient() }
    }

    private func endHold() {
        guard isHeld else { return }
        isHeld = false
        guard state == .exchanging, let upstream else { return }
        if channel.isWritable { upstream.channel.resumeReading() }
        if !exchange.request.isDone, !exchange.holdsBody, upstream.channel.isWritable { resumeClient() }
    }

    /// The upstream takes bytes again.
    final func upstreamDrained(_ upstream: HTTPUpstream) {
        guard state == .exchanging, self.upstream === upstream else { return }
        lastProgress = context.loop.now
        if !exchange.request.isDone, !exchange.holdsBody, !isHeld { resumeClient() }
    }

    /// The upstream finished sending: the end of a response without a length, else a cut.
    final func upstreamEnded(_ upstream: HTTPUpstream) {
        guard state == .exchanging, self.upstream === upstream else { return }
        countPumpedResponse(upstream)
        if exchange.stage == .body, case .untilClose = exchange.response.rest {
            if exchange.response.sendsChunks {
                ChunkedEncoder.writeEnd(into: &context.scratch)
                context.flush(to: channel)
            }
            exchange.response.rest = .done
            exchange.stage = .complete
            finishResponse()
            return
        }
        exchange.upstreamHasClosed = exchange.hasResponded
        if responseWasTakenWhole() { finishResponse(isReusable: false) } else { upstreamLost() }
    }

    final func upstreamFailed(_ upstream: HTTPUpstream, error: ChannelError) {
        guard state == .exchanging, self.upstream === upstream else { return }
        countPumpedResponse(upstream)
        exchange.upstreamHasClosed = exchange.hasResponded && error == .truncated
        if responseWasTakenWhole() { finishResponse(isReusable: false) } else { upstreamLost() }
    }

    private func upstreamLost() {
        // The agent ends a call at its deadline too, and that news may come before our own timer.
        if let deadline = exchange.callDeadline, deadline <= context.loop.now { return callTimer(deadline) }
        let stale = exchange.hasResponded || !(upstream?.mayBeStale ?? false) ? nil : upstream
        if stale != nil { exchange.staleUpstreams += 1 }
        let isUntouched = stale?.hasTakenNothing ?? false
        let cause = upstream?.channel.cutCause
        discardUpstream()
        if exchange.hasResponded { return cut(at: .service, for: cause) }
        summary.outcome = ExchangeOutcome(brokenAt: .service, for: cause)
        let attempts = summary.attempts - min(exchange.staleUpstreams, Self.staleUpstreamsMax)
        if !isUntouched { exchange.runs += 1 }
        let hasAttempts = attempts < context.settings.attemptsMax && exchange.runs < RunCount.max
        let repeatable = (head.method.isIdempotent || isUntouched) && hasAttempts && rewindBody()
        routeAgain()
        if upstreamFailed(.broke(isRepeatable: repeatable, stale: stale)) { return }
        respondError(status: 502, "upstream unreachable", cause: cause ?? .serviceDisconnected)
    }

    /// The time for routing starts afresh, because a long poll may already be older than that.
    private func routeAgain() {
        state = .routing
        lastProgress = context.loop.now
        setTimer(after: .zero)
    }

    /// An agent that ends leaves many kept connections behind, and each may be found out by a request. Beyond so many, they count.
    private static let staleUpstreamsMax = 16

    /// What a process of ours answers to another that sent it a request which it can't serve. No response begins with it.
    static let declinedMark: UInt8 = 0x15

    /// Answers the routed request, which another process of ours sent, with the word that it is not served here and was not
    /// tried.
    public final func decline() {
        let mark: InlineArray<1, UInt8> = [Self.declinedMark]
        channel.write(mark.span)
        close()
    }

    /// The same to another node of ours, whose connection goes on.
    public final func declineForNode() {
        respond(status: 502, contentType: "application/json", fields: "x-piko-node: declined\r\n", body: Span())
    }

    /// Another process or node has not tried the request. `keeping`: its connection is good for the next one.
    private func declined(_ refusal: UpstreamFailure, keeping: Bool = false) {
        if keeping, exchange.request.isDone, !exchange.request.isPumped, let upstream, upstream.head.isPersistent {
            self.upstream = nil
            upstream.release()
        } else {
            discardUpstream()
        }
        let isWhole = rewindBody()
        routeAgain()
        let cause: FailureCause = if case .dropped = refusal { .serviceDisconnected } else { .serviceUnreachable }
        if isWhole, exchange.runs < RunCount.max, upstreamFailed(refusal) { return }
        respondError(status: 502, "upstream unreachable", cause: cause)
    }

    /// The upstream connection is of no more use, as somebody else found out: a request that waits on it for an answer, and may be
    /// sent again, is. Any other request doesn't wait as long as it would for a slow service.
    final func upstreamGivenUp(_ upstream: HTTPUpstream) {
        guard state == .exchanging, self.upstream === upstream, exchange.stage == .awaited else { return }
        if exchange.isRepeatable(head.method) { return upstreamLost() }
        exchange.isGivenUp = exchange.request.isDone  // a running upload keeps its usual limits
        awaitHead()
    }

    private func badResponse(_ error: HTTPError) {
        summary.reason = error.reason
        discardUpstream()
        if exchange.hasResponded {
            cut(at: .service, for: nil)
        } else {
            respondError(status: 502, "upstream unreachable", by: .service, cause: error.cause == .notHTTP ? .notHTTP : .invalidResponse)
        }
    }

    /// Ends the request or byte stream: the client may not use the endpoint any more. False: there is none.
    public final func revoke(_ error: HTTPError) -> Bool {
        let cause = error.cause ?? .disconnected
        if let relay {
            relay.abort(for: cause)
            return true
        }
        guard state == .exchanging || state == .routing else { return false }
        if exchange.hasResponded { cut(at: .gateway, for: cause) } else { respondError(error) }
        return true
    }

    /// The response can't be completed: the client must be able to tell. `cause`: why Piko cuts it, here or beyond that side.
    final func cut(at side: ExchangeOutcome, for cause: FailureCause?) {
        summary.noteCut(at: side, for: cause)
        discardUpstream(for: cause)
        exchangeFinished()
        die()
        channel.cutCause = cause
        exchange.cut(channel, status: summary.status, by: side)
        connectionClosed()
    }

    /// The response went out whole. `isReusable`: whether its connection may serve another one.
    final func finishResponse(isReusable: Bool = true) {
        guard let upstream else { return }
        exchange.early.take()?.deliver()
        endRequestPump()
        let isWhole = exchange.request.isDone
        self.upstream = nil
        if isWhole && isReusable && exchange.keepsUpstream && upstream.input.isEmpty {
            expectAnotherLongBody(from: upstream)
            upstream.release()
        } else if isWhole {
            upstream.closeAfterResponse()
        } else {
            upstream.discard()
        }
        exchangeOver()
    }

    /// After a response: the next request, or first the rest of this one, or the end.
    final func exchangeOver() {
        isHeld = false
        setTimer(after: .zero)
        exchangeFinished()
        guard state != .dead else { return }
        if exchange.request.isDone {
            if keepsAlive || exchange.lingers > .zero { next() } else { close() }
        } else {
            beginDraining()
        }
    }

    final func discardUpstream(for cause: FailureCause? = nil) {
        exchange.early.take()?.deliver()
        endRequestPump()
        guard let old = upstream.take() else { return }
        countPumpedResponse(old)
        old.channel.cutCause = cause
        old.discard()
    }

    // MARK: Upgrade

    private func startTunnel(head bytes: Span<UInt8>, leftover: Span<UInt8>) {
        guard let upstream else { return }
        exchange.stage = .complete
        summary.status = 101
        summary.wasUpgraded = true
        willRespond(status: 101, head: upstream.head, bytes: bytes)
        var rewrite = AddressRestoration.rewrite(upstream.head, bytes, for: self)
        rewrite.connection = .upgrade
        HeadWriter.writeResponse(upstream.head, bytes, rewrite: rewrite, into: &context.scratch)
        context.flush(to: channel)
        channel.write(leftover)
        let other = upstream.takeChannel()
        other.write(input.span.extracting(inputOffset..<input.count))
        exchange.tap?.take(input.span.extracting(inputOffset..<input.count), of: .request)
        exchange.tap?.take(leftover, of: .response)
        let clientHasEnded = inputEnded
        let early = (request: input.count - inputOffset, response: leftover.count)
        self.upstream = nil
        setTimer(after: .zero)
        departure = nil
        state = .dead
        let relay = Relay(channel, other, pace: pace) { outcome in
            self.summary.noteEnd(outcome, early: early)
            self.relay = nil
            self.exchangeFinished()
            self.die()
            self.connectionClosed()
        }
        relay.tap = exchange.tap
        self.relay = relay
        happened(.becameStream)
        relay.start()
        if clientHasEnded { relay.channelEnded(channel) }
    }

    // MARK: Time

    /// Watches that the bodies move, from the response's head on.
    private func scheduleProgress() {
        if let deadline = exchange.callDeadline { return awaitCall(deadline) }
        lastProgress = context.loop.now
        takenThen = nil
        setTimer(after: progressStep)
    }

    /// Until the response's head is due, or a body that still comes is to be judged, which is sooner.
    private func awaitHead() {
        if let deadline = exchange.callDeadline { return awaitCall(deadline) }
        let readTimeout = context.settings.readTimeout
        let judged = exchange.request.isDone || readTimeout == .zero ? nil : context.loop.now + readTimeout
        let due = exchange.responseTimeout(context) == .zero ? nil : lastProgress + exchange.headTimeout(context)
        switch (judged, due) {
        case (let judged?, let due?): setTimer(at: min(judged, due))
        case (let only?, nil), (nil, let only?): setTimer(at: only)
        case (nil, nil): break
        }
    }

    private var progressStep: Duration {
        let (read, write) = (context.settings.readTimeout, context.settings.writeTimeout)
        return read == .zero || write == .zero ? max(read, write) : min(read, write)
    }

    /// The deadline of a request with gRPC's content type; nil if it is no real call and keeps the usual limits. A sibling or node
    /// that sent it applies those limits itself.
    private func callDeadline(_ upstream: HTTPUpstream) -> Instant? {
        let isCall = upstream.channel is HTTP2Channel || context.settings.carriesGRPC && (channel is HTTP2Channel || comesFromOurs)
        guard isCall, head.method == .post else { return nil }
        return withHeadBytes { GRPC.timeout(head, $0) }.map { summary.started + $0 } ?? .never
    }

    /// A gRPC call may be silent in both directions until its deadline.
    private func awaitCall(_ deadline: Instant) {
        if deadline == .never { setTimer(after: .zero) } else { setTimer(at: deadline) }
    }

    private func callTimer(_ deadline: Instant) {
        guard context.loop.now >= deadline else { return upstream?.isUnanswered == true ? upstreamLost() : awaitCall(deadline) }
        _ = revoke(HTTPError(status: 504, reason: "upstream timeout", cause: .serviceTimeout, hint: "the call's grpc-timeout is over"))
    }

    final func exchangeTimer() {
        if let deadline = exchange.callDeadline { return callTimer(deadline) }
        let now = context.loop.now
        if exchange.request.isPumped, let stream = channel as? Stream { lastProgress = max(lastProgress, stream.lastPumped) }
        let settings = context.settings
        // The client is not to blame while the upstream does not take what came.
        if exchange.request.isPumped, let service = upstream?.channel.pumpTarget, service.pendingBytes > 0 { lastBlocked = now }
        let stalled = !exchange.request.isDone && !exchange.holdsBody && !isReadPaused && settings.readTimeout != .zero
            && now - max(lastProgress, lastBlocked) >= settings.readTimeout
        let isSlow = bodyIsTooSlow(now)
        if isSlow { happened(.bodyTooSlow) }
        if exchange.stage == .awaited {
            if stalled || isSlow {
                discardUpstream(for: .clientTimeout)
                keepsAlive = false
                respondError(status: 408, stalled ? "request body made no progress" : "request body came too slowly")
                return
            }
            if let upstream, now - lastProgress >= HTTPUpstream.doubtTime, upstream.isUnanswered {
                upstreamLost()
                return
            }
            if exchange.responseTimeout(context) == .zero || now < lastProgress + exchange.headTimeout(context) {
                awaitHead()
                return
            }
            return respondError(settings.timeoutError)
        }
        if clientTakes(), !stalled, !isSlow {
            setTimer(after: progressStep)
            return
        }
        cut(at: .gateway, for: .clientTimeout)
    }
}
