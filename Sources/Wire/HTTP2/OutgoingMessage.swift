// Turns an HTTP/1.1 message that we wrote into the frames of an HTTP/2 stream. Content that the windows don't allow yet waits here.
//
// An error response to a gRPC call becomes a gRPC status, since gRPC clients show nothing of its body.
// A 101 becomes the 200 that accepts an extended CONNECT (RFC 8441), and all later bytes are content.

internal import PikoBase
internal import PikoMemory

/// The request or response that we send on one stream.
public struct OutgoingMessage: ~Copyable {
    private enum Stage: Equatable {
        case head
        case content(left: UInt64)
        case chunks
        case tunnel
        case whole
    }

    /// Our own heads have passed the limits where they came in.
    private static let headLimits: HeadLimits = HeadLimits(bytesMax: 1 << 30, fieldsMax: .max, targetBytesMax: 1 << 30)

    private let session: HTTP2Session
    private let slot: Int
    private let isSecure: Bool
    private var stage: Stage = .head
    private var parser: HeadParser
    private var head: Head = Head()
    private var decoder: ChunkedDecoder = ChunkedDecoder(isTolerant: true)
    private var waiting: ByteBuffer = ByteBuffer()
    private var trailers: ByteBuffer = ByteBuffer()
    /// The request that this message is, or answers.
    public private(set) var request: RequestFacts = RequestFacts(method: .get, isGRPC: false)
    /// The `grpc-status` of a response, once it is written.
    public private(set) var grpcStatus: Int?
    /// Whether a gRPC status went out in place of the response, whose body nobody needs.
    public private(set) var isReplaced: Bool = false
    /// Whether the response has accepted an upgrade.
    public private(set) var isUpgraded: Bool = false
    /// Bytes of content that went out.
    public private(set) var sentBytes: UInt64 = 0

    /// `isSecure` decides the scheme of a request.
    public init(_ session: HTTP2Session, slot: Int, isSecure: Bool) {
        self.session = session
        self.slot = slot
        self.isSecure = isSecure
        let isResponse: Bool = session.role == .server
        parser = HeadParser(kind: isResponse ? .response : .request, limits: Self.headLimits, isTolerant: isResponse)
    }

    public var waitingBytes: Int { waiting.count }
    /// The unused part of their buffer.
    public var spareBytes: Int { waiting.spareBytes }
    /// Whether the whole message was written, and whether all of it went out.
    public var isWhole: Bool { stage == .whole }
    public var isSent: Bool { isWhole && waiting.isEmpty }

    /// Starts the response to a request.
    public mutating func reset(answering request: RequestFacts) {
        self.request = request
        stage = .head
        grpcStatus = nil
        isReplaced = false
        waiting.releaseIfEmpty()
        trailers.removeAll()
    }

    /// Takes the next bytes of the message. A head must come in one call, as `HeadWriter` writes it.
    public mutating func write(_ bytes: Span<UInt8>) throws(HTTPError) {
        var offset: Int = 0
        while offset < bytes.count {
            switch stage {
            case .head: offset += try writeHead(bytes.extracting(offset...))
            case .content(let left):
                let count: Int = Int(min(left, UInt64(bytes.count - offset)))
                stage = left == count ? .whole : .content(left: left - UInt64(count))
                send(bytes.extracting(offset..<offset + count))
                offset += count
            case .chunks:
                switch try decoder.next(bytes, at: &offset) {
                case .needMore: break
                case .data(let range): send(bytes.extracting(range))
                case .end:
                    var lines: ByteBuffer = ByteBuffer()
                    lines.append(decoder.trailers.span)
                    trailers = lines
                    decoder.reset()
                    end()
                }
            case .tunnel:
                send(bytes.extracting(offset...))
                offset = bytes.count
            case .whole: throw .malformed("bytes after the end of a message")
            }
        }
    }

    /// Ends the response to a gRPC call with a status of ours.
    public mutating func end(with failure: GRPCFailure) {
        guard !isWhole else { return }
        if stage == .head { sendHead(of: failure) } else { failure.writeLines(into: &trailers) }
        end()
    }

    /// Ends our side of an upgraded stream, after the bytes that wait.
    public mutating func finish() { if stage == .tunnel { end() } }

    /// Frees the buffer if it is empty, and shrinks it if it is half empty.
    public mutating func releaseBuffers() { waiting.releaseSpare() }

    /// Sends what waits, as far as the windows allow.
    public mutating func flush() {
        let count: Int = session.sendData(slot, waiting.span, isEnd: isWhole && trailers.isEmpty)
        sentBytes += UInt64(count)
        waiting.consume(count)
        guard isSent, !trailers.isEmpty else { return }
        let lines: Span<UInt8> = trailers.span
        session.sendFields(slot, isEnd: true) { HPACKEncoder.write(lines: lines, into: &$0) }
    }

    private mutating func end() {
        stage = .whole
        if request.isGRPC, grpcStatus == nil { grpcStatus = GRPC.status(in: trailers.span) }
        flush()
    }

    private mutating func send(_ content: Span<UInt8>) {
        let count: Int = waiting.isEmpty ? session.sendData(slot, content, isEnd: isWhole) : 0
        sentBytes += UInt64(count)
        waiting.append(content.extracting(count...))
    }

    // MARK: Heads

    /// Sends the head at the start of `bytes` and returns its length.
    private mutating func writeHead(_ bytes: Span<UInt8>) throws(HTTPError) -> Int {
        parser.reset()
        guard try parser.parse(bytes, into: &head) == .complete else { throw .malformed("incomplete head") }
        var status: Int = head.status
        if head.kind == .request {
            request = RequestFacts(method: head.method, isGRPC: head.isGRPC)
            try begin(.request(head))
        } else if head.status == 101 {
            guard request.isUpgrade else { throw .malformed("upgrade that was not asked for") }
            stage = .tunnel
            isUpgraded = true
            status = 200
        } else if head.status >= 200 {
            // The service has ignored the upgrade, but any 2xx would tell the client that it succeeded.
            if request.isUpgrade, status < 300 { status = 502 }
            try begin(.response(head, to: request.method))
            if request.isGRPC {
                grpcStatus = GRPC.status(in: bytes.extracting(head.reason.upperBound + 2..<head.length - 2))
                if grpcStatus == nil, head.status != 200 || !head.isGRPC { sendHead(of: GRPCFailure(head, bytes)) }
            }
        }
        let (head, isSecure, hasOurKey): (Head, Bool, Bool) = (head, isSecure, request.hasOurKey)
        session.sendFields(slot, isEnd: isWhole) {
            Self.encode(head, bytes, status: status, isSecure: isSecure, hasOurKey: hasOurKey, into: &$0)
        }
        return head.length
    }

    private mutating func begin(_ framing: BodyFraming) throws(HTTPError) {
        switch framing {
        case .none, .length(0): stage = .whole
        case .length(let length): stage = .content(left: length)
        case .chunked: stage = .chunks
        case .untilClose, .tunnel: throw .malformed("message without an end")
        }
    }

    /// Sends a "Trailers-Only" response. It ends the stream, so the session drops whatever follows.
    private mutating func sendHead(of failure: GRPCFailure) {
        grpcStatus = failure.status.rawValue
        isReplaced = true
        session.sendFields(slot, isEnd: true) { block in
            var lines: ByteBuffer = ByteBuffer()
            lines.append(GRPC.contentTypeField)
            failure.writeLines(into: &lines)
            HPACKEncoder.write(status: 200, into: &block)
            HPACKEncoder.write(lines: lines.span, into: &block)
        }
    }

    private static func encode(
        _ head: Head, _ bytes: Span<UInt8>, status: Int, isSecure: Bool, hasOurKey: Bool, into block: inout ByteBuffer
    ) {
        if head.kind == .request {
            let scheme: String = isSecure ? "https" : "http"
            HPACKEncoder.write(.method, bytes.extracting(head.methodRange), into: &block)
            HPACKEncoder.write(.scheme, scheme.utf8Span.span, into: &block)
            HPACKEncoder.write(.path, bytes.extracting(head.target), into: &block)
            if let host = head.hostRange, !host.isEmpty { HPACKEncoder.write(.authority, bytes.extracting(host), into: &block) }
        } else {
            HPACKEncoder.write(status: status, into: &block)
        }
        for field in head.fields {
            switch field.known {
            case .connection, .keepAlive, .proxyConnection, .transferEncoding, .upgrade: continue
            case .host where head.kind == .request, .secWebSocketAccept where hasOurKey: continue
            case .contentLength where head.isGRPC, .xPikoTransport where head.isGRPC: continue
            default: HPACKEncoder.write(bytes.extracting(field.name), bytes.extracting(field.value), known: field.known, into: &block)
            }
        }
    }
}
