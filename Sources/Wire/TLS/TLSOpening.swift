// What a client sends up to the end of its ClientHello. A Postgres client first asks in plain text whether it may encrypt.

/// Reads a connection's start. It does no I/O.
public struct TLSOpening: Sendable {
    /// What the caller does next.
    public enum Step: Equatable, Sendable {
        case needMore
        /// Drop `requestBytes` bytes, send this byte, and call `next` again.
        case answer(UInt8)
        case hello(ClientHello)
        /// The first bytes are a CancelRequest of Postgres. Most of its clients send that without TLS.
        case cancel(length: Int)
    }

    /// Postgres' SSLRequest, and the answer that accepts it.
    public static let sslRequest: [UInt8] = [0, 0, 0, 8, 4, 210, 22, 47]
    public static let sslAccepted = UInt8(ascii: "S")
    public static let requestBytes = 8
    private static let gssRequest: [UInt8] = [0, 0, 0, 8, 4, 210, 22, 48]
    private static let cancelCode: [UInt8] = [4, 210, 22, 46]
    /// Protocol 3.2 allows a secret key of up to 256 bytes.
    private static let cancelLengths = 16...268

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
        if !requests.isEmpty, let step = Self.readCancel(bytes) { return step }
        return try reader.read(bytes).map(Step.hello) ?? .needMore
    }

    /// Nil if the bytes are no start of a CancelRequest.
    private static func readCancel(_ bytes: Span<UInt8>) -> Step? {
        for index in 0..<min(bytes.count, 2) where bytes[index] != 0 { return nil }
        guard bytes.count >= 4 else { return .needMore }
        let length = Int(bytes[2]) << 8 | Int(bytes[3])
        guard cancelLengths.contains(length) else { return nil }
        for index in 4..<min(bytes.count, requestBytes) where bytes[index] != cancelCode[index - 4] { return nil }
        return bytes.count < length ? .needMore : .cancel(length: length)
    }
}
