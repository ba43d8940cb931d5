// The Check call of gRPC's health checking protocol (grpc.health.v1), as the HTTP/1.1 text that an HTTP/2 channel takes and gives.

/// Asks a gRPC service whether it serves.
public enum GRPCHealth {
    public enum Verdict: Equatable, Sendable {
        case serving
        case failed(String)
    }

    public static let responseBytesMax = 65_536

    /// The request for a service's name, of at most 127 bytes. An empty name asks for the server as a whole.
    public static func request(host: String, service: String) -> ClientRequest {
        let name: [UInt8] = Array(service.utf8.prefix(127))
        let message: [UInt8] = name.isEmpty ? [] : [0x0a, UInt8(name.count)] + name
        return ClientRequest(
            .post, "/grpc.health.v1.Health/Check", host: host,
            fields: ["User-Agent: piko-health", "content-type: application/grpc", "TE: trailers", "grpc-accept-encoding: identity"],
            body: [0, 0, 0, 0, UInt8(message.count)] + message, closes: false)
    }

    /// Judges the response so far. Returns nil if more of it is needed.
    public static func verdict(_ response: ClientResponse) -> Verdict? {
        let (head, bytes, trailers) = (response.head, response.headBytes, response.trailers)
        if let status = GRPC.status(in: bytes.span.extracting(head.reason.upperBound + 2..<head.length - 2)) { return verdict(status, []) }
        guard head.isGRPC, head.isChunked else { return .failed("the answer is HTTP \(head.status), not gRPC") }
        guard response.isComplete else { return nil }
        return verdict(GRPC.status(in: trailers.span) ?? GRPCFailure.Status.unknown.rawValue, response.body)
    }

    private static func verdict(_ status: Int, _ message: [UInt8]) -> Verdict {
        if status == GRPCFailure.Status.unimplemented.rawValue { return .failed("the service has no grpc.health.v1.Health") }
        guard status == 0 else { return .failed("grpc-status \(status)") }
        // gRPC's framing has five bytes. The first one says whether the message is compressed.
        let content: [UInt8] = Array(message.dropFirst(5))
        let serves: Bool = message.first == 1 ? !isCompressedRefusal(content) : content.starts(with: serving)
        return serves ? .serving : .failed("the service says that it is not serving")
    }

    /// Field 1 with the value SERVING.
    private static let serving: [UInt8] = [0x08, 0x01]

    /// The other answers are the empty message, UNKNOWN, NOT_SERVING and SERVICE_UNKNOWN. This is how their compressed forms end.
    private static let refusalEndings: [[UInt8]] = [
        // gzip: CRC-32 and length.
        [0, 0, 0, 0, 0, 0, 0, 0], [0xf7, 0x98, 0x00, 0x89, 2, 0, 0, 0], [0xdb, 0xf9, 0x0e, 0x67, 2, 0, 0, 0],
        [0x4d, 0xc9, 0x09, 0x10, 2, 0, 0, 0],
        // deflate: Adler-32.
        [0, 0, 0, 1], [0, 0x12, 0, 0x09], [0, 0x14, 0, 0x0b], [0, 0x15, 0, 0x0c],
    ]

    /// Some servers compress although we accept no encoding. There are so few answers that we need no decompressor: gzip and deflate
    /// end with a checksum, and snappy, zstd and lz4 store two bytes as they are. An answer that we can't read is no refusal.
    private static func isCompressedRefusal(_ content: [UInt8]) -> Bool {
        if refusalEndings.contains(where: { content.suffix($0.count).elementsEqual($0) }) { return true }
        func holds(_ status: UInt8) -> Bool { zip(content, content.dropFirst()).contains { $0 == 0x08 && $1 == status } }
        let isGzip: Bool = content.starts(with: [0x1f, 0x8b])
        return !isGzip && !holds(1) && (holds(2) || holds(3))
    }
}
