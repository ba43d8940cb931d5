// When bodies go over to pumps: at the end of the turn in which they were seen to be long, so that every byte that was received before has
// passed through this code in order.

internal import PikoBase
internal import PikoMemory
internal import PikoReactor
internal import PikoWire

extension HTTPConnection {
    /// Leaves the rest of a body to a pump at the end of the turn when it is worth it and both ends are sockets.
    final func pumpSoon(_ isLong: Bool, _ upstream: HTTPUpstream) {
        guard !pumpsSoon, isLong, pace == nil, channel.pumpTarget != nil, upstream.channel.pumpTarget != nil else { return }
        pumpsSoon = true
        context.pumpSoon(self)
    }

    /// The end of the turn in which a long body was seen.
    final func startPumps() {
        pumpsSoon = false
        guard state == .exchanging, let upstream, let client = channel.pumpTarget, let service = upstream.channel.pumpTarget
        else { return }
        let bytesMin = context.settings.pumpBytesMin
        if !exchange.request.isPumped, !exchange.holdsBody, inputOffset == input.count, exchange.request.isLong(bytesMin),
            client === channel, exchange.request.beginPump(from: client, to: service)
        {
            forgetBody()
            resumeClient()
        }
        if !exchange.response.isPumped, exchange.stage == .body, upstream.input.isEmpty, exchange.response.isLong(bytesMin),
            exchange.early == nil, service === upstream.channel, exchange.response.beginPump(from: service, to: client)
        {
            service.resumeReading()
        }
    }

    /// A response has ended. If it was long, the connection's next one probably is too.
    final func expectAnotherLongBody(from upstream: HTTPUpstream) {
        guard summary.responseBodyBytes >= context.settings.pumpBytesMin + 4_096, upstream.head.contentLength != nil, pace == nil,
            channel.pumpTarget != nil
        else { return }
        (upstream.channel as? Stream)?.expectLongBody()
    }

    /// The request's body went out whole.
    final func requestPumped() {
        guard exchange.request.isPumped else { return }
        summary.requestBodyBytes &+= exchange.request.pumpFinished()
        summary.bodyPassed = context.loop.now
        exchange.bodyWasSent = true
        lastProgress = context.loop.now
        if let early = exchange.early { early.advance() }
    }

    /// Takes the request's body back from its pump, whose target is of no more use.
    final func endRequestPump() {
        guard exchange.request.isPumped, let stream = channel as? Stream else { return }
        stream.stopPump()
        let taken = exchange.request.endPump(from: stream)
        if taken > 0 { exchange.bodyWasSent = true }
        summary.requestBodyBytes &+= taken
    }

    /// The response's body went out whole.
    final func responsePumped(from upstream: HTTPUpstream) {
        guard state == .exchanging, self.upstream === upstream, exchange.response.isPumped, exchange.response.left != nil else { return }
        summary.responseBodyBytes &+= exchange.response.pumpFinished()
        exchange.stage = .complete
        finishResponse()
    }

    /// The upstream is at its end: what its pump took is part of the response.
    final func countPumpedResponse(_ upstream: HTTPUpstream) {
        if exchange.response.isPumped { summary.responseBodyBytes &+= exchange.response.endPump(from: upstream.channel) }
    }

    /// Whether the upstream broke only after a pump or an `EarlyAnswer` had taken the whole response: then it goes out whole.
    final func responseWasTakenWhole() -> Bool {
        guard exchange.hasResponded, exchange.response.isDone else { return false }
        exchange.stage = .complete
        return true
    }
}
