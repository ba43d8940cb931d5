// Answers made here: errors, admin pages, upgrades of our own. And what follows an answer that came before its request was
// whole: the rest is read and dropped within a bound, or the connection closes; it is never taken for a request.

public import PikoBase
internal import PikoMemory
internal import PikoReactor
public import PikoWire

extension HTTPConnection {
    /// Answers the routed request with a JSON error: `{"error":"MESSAGE"}`. `by`: whose failure it is. `cause`: why it failed.
    public final func respondError(
        status: Int, _ message: StaticString, by outcome: ExchangeOutcome = .gateway, cause: FailureCause? = nil
    ) {
        respondError(HTTPError(status: status, reason: message, cause: cause), by: outcome)
    }

    /// Answers the routed request with an error.
    public final func respondError(_ error: HTTPError, by outcome: ExchangeOutcome = .gateway) {
        guard state == .routing || state == .exchanging else { return }
        if summary.outcome == .completed { summary.outcome = outcome }
        summary.cause = error.cause
        willRefuse(error)
        let response = ErrorResponse(error, for: self)
        responseEdits.fields += response.fields
        respond(status: error.status, contentType: response.contentType, body: response.body.span)
    }

    /// Answers the routed request.
    public final func respond(
        status: Int, contentType: StaticString, fields: StaticString = "", body: Span<UInt8>
    ) {
        guard state == .routing || state == .exchanging else { return }
        discardUpstream(for: summary.cause)
        if status >= 400 { responseEdits.fields += ErrorResponse.requestIDField(of: self) }
        decideOnConnection()
        // More of the body is to come than is worth dropping: the client is told, and the connection closes.
        if exchange.request.left ?? UInt64(exchange.held?.seen ?? 0) > UInt64(context.settings.drainBytesMax) { keepsAlive = false }
        exchange.stage = .complete
        if summary.outcome == .completed { summary.outcome = .gateway }
        summary.firstByte = nil
        summary.status = status
        summary.responseBodyBytes = head.method == .head ? 0 : UInt64(body.count)
        willRespond(status: status, head: Head(), bytes: Span())
        if head.method != .head { exchange.tap?.take(body, of: .response) }
        writeLocal(status: status, contentType: contentType, fields: fields, body: body, omitsBody: head.method == .head)
        state = .exchanging
        exchangeOver()
    }

    /// Answers a request that could not be understood, and closes.
    final func refuse(_ error: HTTPError) {
        willRefuse(error)
        let response = ErrorResponse(error)
        keepsAlive = false
        responseEdits.fields = response.fields
        writeLocal(status: error.status, contentType: response.contentType, fields: "", body: response.body.span, omitsBody: false)
        happened(.headRefused(status: error.status))
        close()
    }

    /// Whether the connection goes on behind the response whose head is about to go out.
    final func decideOnConnection() {
        // A client that waits for 100 (Continue) and gets a final status may or may not send its body: with neither a
        // promise kept, the next bytes could be body or request (RFC 9110 section 10.1.1).
        if !exchange.request.isDone && head.expectContinue || isAskedToContinue && !exchange.saidContinue { keepsAlive = false }
        if inputEnded && !hasMoreInput { keepsAlive = false }
        if context.endsConnections { keepsAlive = false }
    }

    /// How the response's head speaks of the connection.
    final var connectionMode: ConnectionMode {
        keepsAlive ? (head.minorVersion == 0 ? .keepAliveNamed : .keepAlive) : .close
    }

    private func writeLocal(
        status: Int, contentType: StaticString, fields: StaticString, body: Span<UInt8>, omitsBody: Bool
    ) {
        var response = LocalResponse(
            status: status, connection: connectionMode, unixSeconds: Int64(SystemClock.unixNanoseconds / 1_000_000_000), omitsBody: omitsBody,
            noSniff: status >= 500, contentType: contentType, fields: fields, cause: summary.cause)
        response.computedFields = responseEdits.fields
        HeadWriter.writeResponse(response, body: body, into: &context.scratch)
        context.flush(to: channel)
    }

    // MARK: The rest of a request that was answered early

    final func beginDraining() {
        channel.setRefusesUpload(true)
        guard keepsAlive, !inputEnded else {
            close()
            return
        }
        if exchange.request.left ?? 0 > UInt64(context.settings.drainBytesMax) {
            close()
            return
        }
        state = .draining
        drained = 0
        setTimer(after: .seconds(5))
        resumeClient()
        guard inputOffset < input.count else { return }
        var waiting = ByteBuffer()
        waiting.append(input.span.extracting(inputOffset..<input.count))
        input.truncate(to: inputOffset)
        drain(waiting.span)
    }

    /// Drops what belongs to the body; what follows it is the next request.
    final func drain(_ bytes: Span<UInt8>) {
        let offset: Int
        do {
            offset = try exchange.request.drop(bytes)
        } catch {
            close()
            return
        }
        drained += offset
        if exchange.request.isDone {
            channel.setRefusesUpload(false)
            inputOffset = input.count
            input.append(bytes.extracting(offset..<bytes.count))
            next()
        } else if drained > context.settings.drainBytesMax {
            close()
        }
    }
}
