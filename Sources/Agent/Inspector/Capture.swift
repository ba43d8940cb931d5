// One entry of the inspector's list: a request with its response, or a tunnel failure.
//
// Capturing runs for every request, so it only copies bytes. They are parsed when somebody looks at them.

internal import PikoBase
internal import PikoMemory
internal import PikoTransport

/// The head of a message and the start of its body.
struct CapturedMessage {
    /// Body bytes that arrived together.
    struct Piece {
        let time: Instant
        var bytes: [UInt8]
    }

    var head: [UInt8] = []
    /// A request's head as the service got it. Empty if it was never sent. Replays start from `head`.
    var sentHead: [UInt8] = []
    var pieces: [Piece] = []
    var trailers: [UInt8] = []
    var keptBytes: Int = 0
    /// Body bytes that passed the agent.
    var seenBytes: UInt64 = 0
    /// The request's Content-Length.
    var declaredBytes: UInt64 = 0
    /// Whether the last chunk of a request is still missing.
    var awaitsChunks: Bool = false

    var size: UInt64 { max(seenBytes, declaredBytes) }
    var isTruncated: Bool { awaitsChunks || size > UInt64(keptBytes) }
    var body: [UInt8] { pieces.count == 1 ? pieces[0].bytes : pieces.flatMap(\.bytes) }
}

/// A captured exchange or tunnel failure.
final class Capture: ExchangeTap {
    enum Kind: String {
        case request, imported, tunnel
    }

    /// Estimates of what the allocator adds to a capture and to a piece.
    static let overheadBytes: Int = 528
    private static let pieceOverheadBytes: Int = 80

    let id: Int
    let kind: Kind
    let listener: ListenerWatch
    let started: Instant
    var unixNanoseconds: UInt64 = 0
    var request: CapturedMessage = CapturedMessage()
    var response: CapturedMessage = CapturedMessage()
    /// The address that the agent has appended to X-Forwarded-For.
    var server: [UInt8] = []
    /// Set with `forwarded_for: visitor`.
    var visitor: IPAddress?
    /// With it, a replay names the same visitor.
    var visitorKey: [UInt8]?
    /// Zero until there is a response.
    var status: Int = 0
    /// Nil while the request runs.
    var duration: Duration?
    var error: String?
    var replayOf: Int?
    /// Whether the listener found its webhook signature good.
    var isVerified: Bool = false
    /// The store's revision at the last change.
    var revision: Int = 0
    /// The bytes that count towards the store's limit.
    var cost: Int = 0
    /// Nil once the store has dropped this capture.
    private var store: CaptureStore?
    private let bodyBytesMax: Int

    init(id: Int, kind: Kind, listener: ListenerWatch, store: CaptureStore) {
        self.id = id
        self.kind = kind
        self.listener = listener
        self.store = store
        started = store.now()
        bodyBytesMax = store.bodyBytesMax
    }

    func setHead(_ bytes: Span<UInt8>, of side: Side) {
        guard let store else { return }
        if side == .request { request.head = [UInt8](copying: bytes) } else { response.head = [UInt8](copying: bytes) }
        store.changed(self, by: bytes.count)
    }

    override func sent(requestHead bytes: Span<UInt8>) {
        guard let store else { return }
        let growth: Int = bytes.count - request.sentHead.count
        request.sentHead = [UInt8](copying: bytes)
        store.changed(self, by: growth)
    }

    func finish(_ summary: ExchangeSummary, after time: Duration) {
        duration = time
        request.seenBytes = max(request.seenBytes, summary.requestBodyBytes)
        response.seenBytes = max(response.seenBytes, summary.responseBodyBytes)
        error = summary.explanation
        store?.changed(self, by: 0)
    }

    /// Frees the copies at once, because a connection may hold on to the capture for a long time.
    func release() {
        store = nil
        request = CapturedMessage()
        response = CapturedMessage()
    }

    /// One byte beyond the limit proves that a running stream is truncated.
    override func wantsMore(of side: Side) -> Bool {
        store != nil && (side == .request ? request.seenBytes : response.seenBytes) <= UInt64(bodyBytesMax)
    }

    override func take(_ data: Span<UInt8>, of side: Side) {
        guard let store, !data.isEmpty else { return }
        let now: Instant = store.now()
        store.changed(self, by: side == .request ? append(data, to: &request, at: now) : append(data, to: &response, at: now))
    }

    private func append(_ data: Span<UInt8>, to message: inout CapturedMessage, at now: Instant) -> Int {
        message.seenBytes &+= UInt64(data.count)
        let count: Int = min(data.count, bodyBytesMax - message.keptBytes)
        guard count > 0 else { return 0 }
        message.keptBytes += count
        let bytes: [UInt8] = [UInt8](copying: data.extracting(first: count))
        // Thousands of tiny pieces lose their own timestamps. A growing array may reserve twice its size.
        guard message.pieces.count < 2_048 else {
            message.pieces[message.pieces.count - 1].bytes += bytes
            return 2 * count
        }
        message.pieces.append(CapturedMessage.Piece(time: now, bytes: bytes))
        return count + Self.pieceOverheadBytes
    }

    override func end(trailers: Span<UInt8>, of side: Side) {
        guard let store else { return }
        if side == .request {
            request.awaitsChunks = false
            request.trailers = [UInt8](copying: trailers)
        } else {
            response.trailers = [UInt8](copying: trailers)
        }
        store.changed(self, by: trailers.count)
    }

    override func restartRequest() {
        let freed: Int = request.keptBytes
        (request.pieces, request.keptBytes, request.seenBytes) = ([], 0, 0)
        store?.changed(self, by: -freed)
    }
}

extension ExchangeSummary {
    /// Why the request failed, in plain words.
    var explanation: String? {
        if status == 401, outcome == .gateway, cause == nil { return "the visitor's password is missing or wrong" }
        return failure.map { "\($0.text)" }
    }
}
