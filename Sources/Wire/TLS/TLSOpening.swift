// What a client sends up to the end of its ClientHello. A Postgres client first asks in plain text whether it may encrypt.

/// Reads a connection's start. It does no I/O.
public struct TLSOpening: Sendable {
    /// What the caller does next.
    public enum Step: Equatable, Sendable {
        case needMore
        /// Drop `requestBytes` bytes, send this byte, and call `next` again.
        case answer(UInt8)
        case hello(ClientHello)
    }

    /// Postgres' SSLRequest, and the answer that accepts it.
    public static let sslRequest: [UInt8] = [0, 0, 0, 8, 4, 210, 22, 47]
    public static let sslAccepted = UInt8(ascii: "S")
    public static let requestBytes = 8
    private static let gssRequest: [UInt8] = [0, 0, 0, 8, 4, 210, 22, 48]

    /// Whether the client sent an SSLRequest. Its service expects one too.
    public private(set) var isPostgres = false
    /// The requests that may still come, in their order.
    private var requests: [[UInt8]]
    private var reader = ClientHelloReader()

    public init(answersPostgres: Bool) { requests = answersPostgres ? [Self.gssRequest, Self.sslRequest] : [] }

    /// `bytes`: everything received and not dropped.
    public mutating func next(_ bytes: Span<UInt8>) throws(ClientHelloError) -> Step {
        for (index, request) in requests.enumerated() {
            var matched = 0
            while matched < min(bytes.count, request.count), bytes[matched] == request[matched] { matched += 1 }
            if matched == request.count {
                requests.removeFirst(index + 1)
                isPostgres = request == Self.sslRequest
                return .answer(isPostgres ? Self.sslAccepted : UInt8(ascii: "N"))
            }
            if matched == bytes.count { return .needMore }
        }
        return try reader.read(bytes).map(Step.hello) ?? .needMore
    }
}
