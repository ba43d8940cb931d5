// The requests that Piko makes for itself, and their responses. `HTTPClient` sends and receives them.

import PikoMemory

/// A request. The caller must validate any part that comes from outside.
public struct ClientRequest: Sendable {
    public let method: Method
    public let bytes: [UInt8]

    /// `fields` are header lines without line ends. `closes` asks the server to close the connection after its response.
    public init(_ method: Method, _ target: String, host: String, fields: [String] = [], body: [UInt8]? = nil, closes: Bool = true) {
        var lines = ["\(method.name) \(target) HTTP/1.1", "Host: \(host)"] + fields
        if let body { lines.append("Content-Length: \(body.count)") }
        if closes { lines.append("Connection: close") }
        self.method = method
        bytes = Array("\(lines.joined(separator: "\r\n"))\r\n\r\n".utf8) + (body ?? [])
    }
}

/// A final response, as far as it has arrived.
public struct ClientResponse: Sendable {
    public let head: Head
    /// The bytes that the ranges in `head` refer to.
    public let headBytes: [UInt8]
    /// The body without its chunk framing.
    public var body: [UInt8] = []
    public fileprivate(set) var trailers: [UInt8] = []
    public fileprivate(set) var isComplete = false

    public var status: Int { head.status }
}

/// Reads one response with the tolerant parsers that the proxy uses for services. Skips interim responses.
public struct ResponseReader: ~Copyable {
    /// The largest head that the proxy can be configured to accept.
    public static let headBytesMax = 16_777_216

    /// Nil until the final head is complete.
    public var response: ClientResponse?
    /// The body's size so far, without chunk framing. It includes bytes that the caller has taken out of the response.
    public private(set) var bodyBytes = 0
    private let method: Method
    private var parser = TidyHeadParser(limits: HeadLimits(bytesMax: ResponseReader.headBytesMax, fieldsMax: 10_000))
    private var head = Head()
    private var pending = ByteBuffer()
    private var rest = BodyFraming.none
    private var chunks = ChunkedDecoder(isTolerant: true)

    public init(to method: Method) { self.method = method }

    public mutating func read(_ bytes: Span<UInt8>) throws(HTTPError) {
        guard response == nil else { return try readBody(bytes) }
        var input = ByteBuffer()
        swap(&input, &pending)
        input.append(bytes)
        guard try readHead(&input) else { return swap(&input, &pending) }
        let received = [UInt8](copying: input.span)
        response = ClientResponse(head: head, headBytes: Array(received[..<head.length]))
        rest = try BodyFraming.response(head, to: method)
        try readBody(received.span.extracting(droppingFirst: head.length))
    }

    /// Call this when the server has finished sending.
    public mutating func end() { if rest == .untilClose { response?.isComplete = true } }

    /// Returns true once `input` starts with the complete final head.
    private mutating func readHead(_ input: inout ByteBuffer) throws(HTTPError) -> Bool {
        while true {
            if try parser.parse(input.span, into: &head) == .complete {
                if head.status >= 200 || head.status == 101 { return true }
                input.consume(head.length)
                parser.reset()
            } else {
                guard parser.isHolding else { return false }
                var tidy = ByteBuffer()
                parser.tidy(head, input.span, into: &tidy)
                swap(&input, &tidy)
            }
        }
    }

    private mutating func readBody(_ bytes: Span<UInt8>) throws(HTTPError) {
        let before = response?.body.count ?? 0
        defer { bodyBytes += (response?.body.count ?? 0) - before }
        switch rest {
        case .none: break
        case .tunnel: throw HTTPError(status: 502, reason: "an upgrade that was not asked for")
        case .untilClose: response?.body += [UInt8](copying: bytes)
        case .length(let left):
            response?.body += [UInt8](copying: bytes.extracting(first: Int(left)))
            rest = left > bytes.count ? .length(left - UInt64(bytes.count)) : .none
        case .chunked:
            var offset = 0
            while rest == .chunked {
                switch try chunks.next(bytes, at: &offset) {
                case .needMore: return
                case .data(let range): response?.body += [UInt8](copying: bytes.extracting(range))
                case .end: rest = .none
                }
            }
            let trailers = [UInt8](copying: chunks.trailers.span)
            response?.trailers = trailers
        }
        if rest == .none { response?.isComplete = true }
    }
}
