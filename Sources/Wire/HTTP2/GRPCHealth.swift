// The Check call of gRPC's health checking protocol (grpc.health.v1), as the HTTP/1.1 text that an HTTP/2 channel takes and gives.

internal import PikoMemory

/// Asks a gRPC service whether it serves.
public enum GRPCHealth {
    public enum Verdict: Equatable, Sendable {
        case serving
        case failed(String)
    }

    private static let responseBytesMax: Int = 65_536

    /// The request for a service's name, of at most 127 bytes. An empty name asks for the server as a whole.
    public static func request(host: String, service: String) -> [UInt8] {
        let name: [UInt8] = Array(service.utf8.prefix(127))
        let message: [UInt8] = name.isEmpty ? [] : [0x0a, UInt8(name.count)] + name
        let head: String =
            "POST /grpc.health.v1.Health/Check HTTP/1.1\r\nHost: \(host)\r\nUser-Agent: piko-health\r\n\(GRPC.contentTypeField)"
            + "TE: trailers\r\nContent-Length: \(message.count + 5)\r\n\r\n"
        return Array(head.utf8) + [0, 0, 0, 0, UInt8(message.count)] + message
    }

    /// Judges the response so far; nil if it is not whole yet.
    public static func verdict(_ response: Span<UInt8>) -> Verdict? {
        guard response.count <= responseBytesMax else { return .failed("the answer is too large") }
        var parser: TidyHeadParser = TidyHeadParser()
        var head: Head = Head()
        var decoder: ChunkedDecoder = ChunkedDecoder(isTolerant: true)
        var message: [UInt8] = []
        do {
            guard try parser.parse(response, into: &head) == .complete else { return nil }
            if let status = GRPC.status(in: response.extracting(head.reason.upperBound + 2..<head.length - 2)) {
                return verdict(status, [])
            }
            guard head.isGRPC, head.isChunked else { return .failed("the answer is HTTP \(head.status), not gRPC") }
            var offset: Int = head.length
            while true {
                switch try decoder.next(response, at: &offset) {
                case .needMore: return nil
                case .data(let range): message += [UInt8](copying: response.extracting(range))
                case .end: return verdict(GRPC.status(in: decoder.trailers.span) ?? GRPCFailure.Status.unknown.rawValue, message)
                }
            }
        } catch {
            return .failed("the answer is not valid: \(error.reason)")
        }
    }

    private static func verdict(_ status: Int, _ message: [UInt8]) -> Verdict {
        if status == GRPCFailure.Status.unimplemented.rawValue { return .failed("the service has no grpc.health.v1.Health") }
        guard status == 0 else { return .failed("grpc-status \(status)") }
        // After the five bytes of gRPC's framing: field 1 with the value SERVING.
        return message.dropFirst(5).starts(with: [0x08, 0x01]) ? .serving : .failed("the service says that it is not serving")
    }
}
