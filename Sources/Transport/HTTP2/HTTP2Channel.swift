// An HTTP/2 stream as a channel that speaks HTTP/1.1, so that routing, retries, limits and logs are written once for both versions.
//
// Towards a service, a channel carries one request. From a client, it carries one stream after another, like a kept HTTP/1.1
// connection: its user and buffers serve whichever stream takes the same slot next.
//
//     idle ──begin──► open ──both messages are over──► idle (from a client only)
//                      └──close, abort, reset──► dead
//
// After an upgrade (RFC 8441) the channel carries plain bytes, and END_STREAM is a half-close.
//
// A response may be over before its request. RFC 9113 section 8.1 allows a reset then, but curl 7.88 and Java 17 lose the response to
// it. So the channel lets its user go and discards the rest of the request.

public import PikoBase
internal import PikoMemory
public import PikoReactor
public import PikoWire

/// One slot of an HTTP/2 connection.
public final class HTTP2Channel: Channel {
    private enum State { case idle, open, dead }

    /// Content that may wait for a window before the writer is stopped.
    private static let waitingBytesMax: Int = 16_384
    /// An idle channel and its user take a few kilobytes. While memory is short, only the first ones wait for another stream.
    private static let slotsKeptWhileShort = 4
    /// How long the rest of a request is discarded, and how long it may pause.
    private static let discardTime: Duration = .seconds(30)
    private static let discardPause: Duration = .seconds(5)

    private let connection: HTTP2Connection
    private let session: HTTP2Session
    let slot: Int
    private var state: State = .idle
    private var incoming: IncomingMessage = IncomingMessage()
    private var outgoing: OutgoingMessage
    /// A client's channel gets its user only when a request has survived the read that brought it.
    private var hasUser: Bool = false
    private var isPaused: Bool = true
    /// Whether the user has seen `isWritable` false and waits for `channelDrained`.
    private var owesDrained: Bool = false
    /// Set when the user has something to say that HTTP/2 can't carry: the code for the stream's reset.
    private var resetCode: HTTP2ErrorCode?
    /// Whether a status of ours has ended the response, so that the user's remaining bytes are dropped.
    private var isEnded: Bool = false
    private var lastProgress: Instant = Instant(nanoseconds: 0)
    /// Set while the rest of the request is discarded.
    private var discarding: (since: Instant, lastData: Instant)?
    /// Of an upgraded stream: whether the user knows of the client's end, and whether the client has left after that end.
    private var hasToldEnd: Bool = false
    private var isAbandoned: Bool = false
    var isQueued: Bool = false
    /// Whether the service has said that it didn't process the request, which may then be sent again.
    public private(set) var wasRefused: Bool = false

    init(_ connection: HTTP2Connection, slot: Int) {
        self.connection = connection
        self.slot = slot
        session = connection.session
        outgoing = OutgoingMessage(session, slot: slot, isSecure: connection.isSecure)
    }

    /// The `grpc-status` of the response to a gRPC call, once it is written.
    public var grpcStatus: Int? { outgoing.grpcStatus }

    /// Ends the response to a gRPC call with a status of ours. Does nothing to other requests.
    public func endCall(_ failure: @autoclosure () -> GRPCFailure) {
        guard state == .open, session.role == .server, outgoing.request.isGRPC, !outgoing.isWhole else { return }
        outgoing.end(with: failure())
        isEnded = true
        connection.enqueue(self)
    }

    /// Tells the client to repeat the request over HTTP/1.1 (RFC 9113 section 7). The response is dropped.
    public func requireHTTP1() {
        guard state == .open else { return }
        resetCode = .http11Required
        connection.enqueue(self)
    }

    /// Makes this stream the last one of its connection.
    func retireConnection() { connection.goAway() }

    // MARK: Channel

    private var hasRoom: Bool { !session.isCongested && outgoing.waitingBytes <= Self.waitingBytesMax }

    public override var isWritable: Bool {
        if hasRoom { return true }
        owesDrained = true
        return false
    }

    /// The connection itself watches a peer that doesn't read its socket.
    public override var sendingMark: UInt64? { outgoing.waitingBytes > 0 && !session.isCongested ? outgoing.sentBytes : nil }

    public override var backlog: Backlog {
        Backlog(
            buffered: outgoing.waitingBytes + incoming.waitingBytes, spare: outgoing.spareBytes + incoming.spareBytes,
            isBlocked: owesDrained && state == .open)
    }

    /// Changes while the stream sends, or waits for its turn on a connection that does.
    public var progress: UInt64 { outgoing.sentBytes &+ (session.isCongested ? connection.carrier.sendingMark ?? 0 : 0) }

    /// When the stream last moved, if it waits for a window of its own. Other streams of the connection can then still send.
    public var windowClosedSince: Instant? {
        state == .open && outgoing.waitingBytes > 0 && session.lacksOnlyStreamWindow(slot) ? lastProgress : nil
    }

    private var mayGrowWindow: Bool { !connection.isShortOfMemory || connection.sparesWindow(of: self) }

    public override func write(_ bytes: Span<UInt8>) {
        // As with a socket, writing to a client that has left resets the stream.
        if isAbandoned, state == .open {
            resetCode = .cancel
            return connection.enqueue(self)
        }
        guard state == .open, resetCode == nil, !isEnded else { return }
        do { try outgoing.write(bytes) } catch { resetCode = .internalError }
        if outgoing.isUpgraded { incoming.switchProtocols() }
        lastProgress = connection.loop.now
        connection.enqueue(self)
        connection.flushIfFull()
    }

    public override func pauseReading() { isPaused = true }

    public override func resumeReading() {
        guard isPaused, state != .dead else { return }
        isPaused = false
        connection.enqueue(self)
    }

    public override func finish() {
        guard state == .open, outgoing.isUpgraded else { return }
        outgoing.finish()
        lastProgress = connection.loop.now
        connection.enqueue(self)
    }

    public override func close() {
        finish()
        guard state == .open, session.role == .server, outgoing.isWhole else { return abort() }
        // The rest of the response still goes out.
        delegate = nil
        connection.enqueue(self)
    }

    public override func abort() {
        if state == .open, session.role == .client, !incoming.hasBegun { connection.retireIfSilent(since: lastProgress) }
        die(session.role == .server && !outgoing.isUpgraded ? resetCode ?? .internalError : .cancel)
    }

    /// After a whole response, a reset with NO_ERROR stops only the client's direction (RFC 9113 section 8.1).
    public override func abortAfterDelivery() {
        finish()
        if outgoing.isSent { die(.noError) } else { close() }
    }

    public override func resetIfDropped() { connection.carrier.resetIfDropped() }

    // MARK: From the connection

    /// A stream has taken the slot.
    func begin() {
        state = .open
        isEnded = false
        incoming.reset()
    }

    func receiveFields(isEnd: Bool) throws(HTTP2Fault) {
        guard discarding == nil else { return }
        let isHead: Bool = !incoming.hasBegun
        try incoming.receiveFields(of: session, isEnd: isEnd, answering: session.role == .client ? outgoing.request : nil)
        guard isHead, let request = incoming.request else { return }
        outgoing.reset(answering: request)
        session.setQuiet(slot, request.isGRPC)
    }

    func receiveData(_ bytes: Span<UInt8>, isEnd: Bool) throws(HTTP2Fault) {
        guard discarding != nil else { return try incoming.receiveData(bytes, isEnd: isEnd) }
        discarding?.lastData = connection.loop.now
        session.consumed(slot, count: bytes.count, keepsUp: true)
    }

    /// Answers a request whose head is too large. The user never sees it.
    func refuseLargeHead() {
        outgoing.reset(answering: RequestFacts(method: .get, isGRPC: false))
        let answer: String = "HTTP/1.1 431 \r\nContent-Length: 0\r\n\r\n"
        write(answer.utf8Span.span)
        hasUser = true
        discardRequest()
    }

    private func discardRequest() {
        discarding = (connection.loop.now, connection.loop.now)
        session.consumed(slot, count: incoming.waitingBytes, keepsUp: true)
        incoming = IncomingMessage()
        delegate.take()?.channelFailed(self, error: .reset)
    }

    /// The peer has reset the stream.
    func receiveReset(_ code: HTTP2ErrorCode) {
        guard session.role == .client else { return clientLeft(.reset) }
        wasRefused = !incoming.hasBegun && (code == .refusedStream || code == .http11Required)
        // A whole response counts, whatever becomes of the request (RFC 9113 section 8.1).
        guard incoming.isWhole || !wasRefused && outgoing.request.isGRPC && incoming.end(with: GRPCFailure(reset: code)) else {
            return fail(.reset)
        }
        connection.enqueue(self)
    }

    /// The connection is over. A service's whole response is still delivered.
    func connectionEnded() {
        // A relay would take `.carrierLost` for an orderly end.
        if session.role == .server { return clientLeft(outgoing.isUpgraded ? .reset : .carrierLost) }
        if !incoming.isWhole { fail(.carrierLost) }
    }

    /// If the client has ended its side of an upgraded stream, its bytes are still delivered.
    private func clientLeft(_ error: ChannelError) {
        guard outgoing.isUpgraded, incoming.isWhole, delegate != nil, !isBlocked else { return fail(error) }
        isAbandoned = true
        isEnded = true
        connection.enqueue(self)
    }

    /// Whether the stream is of a kind that may stay open for long, and neither the client nor the service has fallen behind.
    private var isQuiet: Bool {
        guard outgoing.request.isGRPC || outgoing.isUpgraded else { return false }
        return outgoing.waitingBytes <= Self.waitingBytesMax && incoming.waitingBytes <= Self.waitingBytesMax
    }

    /// Whether it waits for a window or for the socket.
    var isBlocked: Bool { outgoing.waitingBytes > 0 || owesDrained }

    /// Sends and delivers what it can. Never runs within a call of the user.
    func work(scratch: inout ByteBuffer) {
        guard state == .open else { return }
        if session.role == .server, !exchange(&hasUser, with: true) { connection.serve(self) }
        if outgoing.waitingBytes > 0 {
            let before: UInt64 = outgoing.sentBytes
            outgoing.flush()
            if connection.isShortOfMemory { outgoing.releaseBuffers() }
            if outgoing.sentBytes != before { lastProgress = connection.loop.now }
            connection.flushIfFull()
        }
        if owesDrained, hasRoom {
            owesDrained = false
            delegate?.channelDrained(self)
        }
        deliver(&scratch)
        guard state == .open else { return }
        if let resetCode { return fail(.protocolViolation, resetCode) }
        if outgoing.isReplaced, !outgoing.isWhole { return fail(.reset, .noError) }
        guard session.role == .server else { return }
        session.setQuiet(slot, isQuiet)
        settle()
    }

    /// Ends a client's stream, if both sides are done with it.
    private func settle() {
        if outgoing.isUpgraded, let delegate {
            guard incoming.isTaken else { return }
            if !exchange(&hasToldEnd, with: true) { delegate.channelEnded(self) }
            if isAbandoned, self.delegate != nil { fail(.carrierLost) }
            return
        }
        if isAbandoned { return fail(.reset) }
        guard outgoing.isWhole else { return }
        // gRPC clients expect the reset, and a call may send for ever.
        if session.isReceiving(slot), !outgoing.request.isGRPC {
            if discarding == nil { discardRequest() }
            return
        }
        guard outgoing.isSent else { return }
        // When its own END_STREAM closes the stream, curl 7.88 notices that only with the next frame.
        if discarding != nil { session.ping() }
        guard incoming.isTaken, delegate != nil else { return fail(.reset, .noError) }
        state = .idle
        connection.release(slot, .noError)
        if slot >= Self.slotsKeptWhileShort, connection.isShortOfMemory { fail(.carrierLost) }
    }

    private func deliver(_ scratch: inout ByteBuffer) {
        while state == .open, !isPaused, !incoming.isTaken, let delegate {
            scratch.removeAll()
            let length: UInt64? = incoming.newBodyLength
            let content: Int = incoming.take(into: &scratch)
            if scratch.isEmpty { return }
            var bytes: MutableSpan<UInt8> = scratch.mutableSpan
            delegate.channel(self, received: &bytes)
            guard state == .open else { return }
            // The user has seen the head by now, so `mayGrowWindow` knows the endpoint.
            if let length, !outgoing.isWhole, mayGrowWindow { session.expectBody(slot, length: length) }
            session.consumed(slot, count: content, keepsUp: content > 0 && !isPaused && mayGrowWindow)
        }
    }

    /// Ends a channel that has been idle for `idleTime`, or whose finished response the client has not read for `writeTime`.
    /// Also ends the discarding of a request.
    func sweep(idleTime: Duration, writeTime: Duration) {
        let quiet: Duration = connection.loop.now - lastProgress
        if state == .idle, quiet >= idleTime { return fail(.carrierLost) }
        if quiet >= .seconds(1) {
            incoming.releaseBuffers()
            outgoing.releaseBuffers()
        }
        if let discarding, outgoing.isSent {
            let isLate: Bool = connection.loop.now - discarding.since >= Self.discardTime
            if isLate { session.faulted(.beyond(.time, "an upload went on for 30 s after its response")) }
            if isLate || connection.loop.now - discarding.lastData >= Self.discardPause { fail(.reset, .noError) }
            return
        }
        guard writeTime > .zero, quiet >= writeTime, outgoing.isWhole, sendingMark != nil, !outgoing.request.isGRPC else { return }
        guard !outgoing.isUpgraded || delegate == nil else { return }
        session.faulted(.beyond(.time, "the response was not read in time"))
        fail(.reset)
    }

    /// Ends the channel and tells the user.
    func fail(_ error: ChannelError, _ code: HTTP2ErrorCode = .cancel) {
        let user: ChannelDelegate? = delegate
        die(code)
        user?.channelFailed(self, error: error)
    }

    private func die(_ code: HTTP2ErrorCode) {
        guard state != .dead else { return }
        if state == .open { connection.release(slot, code) }
        state = .dead
        delegate = nil
        connection.remove(self)
    }
}
