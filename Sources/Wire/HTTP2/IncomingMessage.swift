// Turns what arrives on an HTTP/2 stream into an HTTP/1.1 message.
//
// The framing is chosen when the head is taken. A message that is whole by then gets a length, so that a unary gRPC call can be
// retried like any small request. The end of a message with a stated length waits for END_STREAM, which proves that length.
//
// The content of an upgrade waits until the upgrade is accepted. Before that, the HTTP/1.1 parser would read it as another request.

public import PikoMemory

/// The request or response that the peer sends on one stream.
public struct IncomingMessage: ~Copyable {
    private enum Stage { case head, body, whole, taken }

    private struct State {
        var stage: Stage = .head
        /// Nil until the head is taken.
        var framing: BodyFraming?
        var statedLength: UInt64?
        /// What the peer still owes of a stated length.
        var owed: UInt64?
        var hasNoBody: Bool = false
        var expectsTrailers: Bool = false
        var interimHeads: Int = 0
        var request: RequestFacts?
        var isSwitched: Bool = false
    }

    private static let interimHeadsMax: Int = 16
    private static let pieceBytesMax: Int = 65_536

    private var state: State = State()
    /// Interim heads, then the final head without its framing and empty line.
    private var heads: ByteBuffer = ByteBuffer()
    private var body: ByteBuffer = ByteBuffer()
    private var trailers: ByteBuffer = ByteBuffer()

    public init() {}

    /// What the message is, if it is a request.
    public var request: RequestFacts? { state.request }
    /// Whether the peer has sent a final head, and whether it has sent everything.
    public var hasBegun: Bool { state.stage != .head }
    public var isWhole: Bool { state.stage == .whole || isTaken }
    /// Whether `take` has given out everything.
    public var isTaken: Bool { state.stage == .taken }

    /// The Content-Length of a request whose head was not taken yet.
    public var newBodyLength: UInt64? { state.request != nil && state.framing == nil ? state.statedLength : nil }

    /// Content that was not taken yet.
    public var waitingBytes: Int { body.count }
    /// The unused part of their buffer.
    public var spareBytes: Int { body.spareBytes }

    /// The upgrade was accepted: `take` gives out the content as it is.
    public mutating func switchProtocols() { state.isSwitched = true }

    /// Frees the buffers that are empty.
    public mutating func releaseBuffers() {
        heads.releaseIfEmpty()
        body.releaseIfEmpty()
    }

    /// Starts the next message, after this one was taken.
    public mutating func reset() {
        state = State()
        body.releaseIfEmpty()
        trailers.removeAll()
    }

    /// Reads the session's last field section. `request`: what a response answers; nil if this message is the request.
    public mutating func receiveFields(of session: HTTP2Session, isEnd: Bool, answering request: RequestFacts?) throws(HTTP2Fault) {
        guard state.stage == .head else {
            guard isEnd else { throw .invalid("trailers without END_STREAM") }
            guard state.request?.isUpgrade != true else { throw .invalid("trailers after CONNECT") }
            _ = try FieldSection(session.list, request == nil ? .requestTrailers : .responseTrailers, into: &trailers)
            let limits: ChunkLimits = ChunkLimits()
            if request?.isGRPC == true, trailers.count > limits.trailerBytesMax || session.list.fields.count > limits.trailersMax {
                trailers.removeAll()
                GRPCFailure.largeTrailers.writeLines(into: &trailers)
            }
            return try end()
        }
        let section: FieldSection = try FieldSection(session.list, request == nil ? .request : .response, into: &heads)
        if let request {
            if section.status < 200 {
                state.interimHeads += 1
                guard !isEnd, state.interimHeads <= Self.interimHeadsMax else { throw .invalid("interim responses without a final one") }
                return heads.append("\r\n")
            }
            state.hasNoBody = request.method == .head || section.status == 204 || section.status == 304
        } else {
            state.request = RequestFacts(
                method: section.requestMethod, isGRPC: section.isGRPC, isUpgrade: section.isUpgrade, hasOurKey: section.needsWebSocketKey)
            if section.isGRPC { heads.append(GRPC.callField) }
            if section.needsWebSocketKey {
                let random: [UInt8] = session.random(WebSocketHandshake.keyRandomBytes)
                heads.append("Sec-WebSocket-Key: ")
                WebSocketHandshake.makeKey(random: random.span, into: &heads)
                heads.append("\r\n")
            }
        }
        state.stage = .body
        state.statedLength = section.contentLength
        state.owed = state.hasNoBody ? 0 : section.contentLength
        state.expectsTrailers = section.isGRPC || section.announcesTrailers
        if isEnd { try end() }
    }

    public mutating func receiveData(_ bytes: Span<UInt8>, isEnd: Bool) throws(HTTP2Fault) {
        guard state.stage == .body else { throw .invalid("DATA before HEADERS") }
        if let owed = state.owed {
            guard UInt64(bytes.count) <= owed else { throw .invalid("more DATA than content-length") }
            state.owed = owed - UInt64(bytes.count)
        }
        body.append(bytes)
        if isEnd { try end() }
    }

    private mutating func end() throws(HTTP2Fault) {
        guard state.owed ?? 0 == 0 else { throw .invalid("less DATA than content-length") }
        state.stage = .whole
    }

    /// Ends a gRPC response that the service has reset. Returns false if the response can't carry a status.
    public mutating func end(with failure: GRPCFailure) -> Bool {
        if state.stage == .head {
            heads.append("HTTP/1.1 200 OK\r\n")
            heads.append(GRPC.contentTypeField)
            failure.writeLines(into: &heads)
        } else {
            guard state.expectsTrailers else { return false }
            failure.writeLines(into: &trailers)
        }
        state.stage = .whole
        return true
    }

    /// Appends the next piece of the message, if there is one. Returns how many bytes of content are in it.
    public mutating func take(into text: inout ByteBuffer) -> Int {
        guard state.stage != .taken, state.stage != .body || state.owed != 0 else { return 0 }
        text.append(heads.span)
        heads.removeAll()
        guard state.stage != .head else { return 0 }
        if state.framing == nil {
            let chosen: BodyFraming = framing
            state.framing = chosen
            HeadWriter.writeFraming(chosen, into: &text)
            text.append("\r\n")
        }
        if state.framing == .tunnel, !state.isSwitched { return 0 }
        let isChunked: Bool = state.framing == .chunked
        let count: Int = min(body.count, Self.pieceBytesMax)
        if count > 0 {
            if isChunked { ChunkedEncoder.writeHeader(size: count, into: &text) }
            text.append(body.span.extracting(0..<count))
            if isChunked { ChunkedEncoder.writeChunkEnd(into: &text) }
            body.consume(count)
        }
        if state.stage == .whole, body.isEmpty {
            if isChunked { ChunkedEncoder.writeEnd(trailers: trailers.span, into: &text) }
            state.stage = .taken
        }
        return count
    }

    private var framing: BodyFraming {
        if state.request?.isUpgrade == true { return .tunnel }
        if state.hasNoBody { return state.statedLength.map { .length($0) } ?? .none }
        if state.stage == .body { return state.expectsTrailers ? .chunked : state.statedLength.map { .length($0) } ?? .chunked }
        if !trailers.isEmpty { return .chunked }
        guard body.isEmpty, state.statedLength == nil, let method = state.request?.method else { return .length(UInt64(body.count)) }
        return method == .post || method == .put || method == .patch ? .length(0) : .none
    }
}

/// What a response must know of its request.
public struct RequestFacts: Equatable, Sendable {
    public let method: Method
    public let isGRPC: Bool
    /// Whether it came as an extended CONNECT, and whether we made its WebSocket key.
    let isUpgrade: Bool
    let hasOurKey: Bool

    public init(method: Method, isGRPC: Bool, isUpgrade: Bool = false, hasOurKey: Bool = false) {
        self.method = method
        self.isGRPC = isGRPC
        self.isUpgrade = isUpgrade
        self.hasOurKey = hasOurKey
    }
}
