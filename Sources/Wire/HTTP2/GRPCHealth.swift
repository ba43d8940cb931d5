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
            fields: ["User-Agent: piko-health", "content-type: application/grpc", "TE: trailers"],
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
        // After the five bytes of gRPC's framing: field 1 with the value SERVING.
        return message.dropFirst(5).starts(with: [0x08, 0x01]) ? .serving : .failed("the service says that it is not serving")
    }
}
