// What we read from gRPC's fields, and from the answer to a health check.

import PikoWire
import Testing

@Suite struct GRPCTests {
    private func parse(_ field: String) throws -> (isGRPC: Bool, timeout: Duration?) {
        let bytes = Array("POST / HTTP/1.1\r\nHost: a\r\n\(field)\r\n\r\n".utf8)
        var (parser, head) = (HeadParser(kind: .request), Head())
        _ = try parser.parse(bytes.span, into: &head)
        return (head.isGRPC, GRPC.timeout(head, bytes.span))
    }

    @Test(arguments: [("grpc", true), ("GRPC+proto", true), ("grpc;a=b", true), ("grpc-web", false), ("grpcx", false), ("grp", false)])
    func contentType(subtype: String, isGRPC: Bool) throws { #expect(try parse("Content-Type: application/\(subtype)").isGRPC == isGRPC) }

    static let timeouts: [(String, Duration?)] = [
        ("2H", .seconds(7_200)), ("2M", .seconds(120)), ("2S", .seconds(2)), ("2m", .milliseconds(2)), ("2u", .microseconds(2)),
        ("0n", .zero), ("99999999H", nil), ("100000000n", nil), ("S", nil), ("22", nil), ("-2S", nil), ("", nil),
    ]

    @Test(arguments: timeouts)
    func timeout(text: String, expected: Duration?) throws { #expect(try parse("grpc-timeout: \(text)").timeout == expected) }

    static let chunks = "Transfer-Encoding: chunked\r\n\r\n7\r\n\0\0\0\0\u{2}\u{8}"
    static let answers: [(String, GRPCHealth.Verdict)] = [
        ("\(chunks)\u{1}\r\n0\r\ngrpc-status: 0\r\n\r\n", .serving),
        ("\(chunks)\u{2}\r\n0\r\ngrpc-status: 0\r\n\r\n", .failed("the service says that it is not serving")),
        ("\(chunks)\u{1}\r\n0\r\n\r\n", .failed("grpc-status 2")),
        ("grpc-status: 12\r\n\r\n", .failed("the service has no grpc.health.v1.Health")),
    ]

    @Test(arguments: answers)
    func healthIsJudgedAtTheLastByte(rest: String, expected: GRPCHealth.Verdict) throws {
        let bytes = Array("HTTP/1.1 200 OK\r\ncontent-type: application/grpc\r\n\(rest)".utf8)
        for count in 0...bytes.count {
            var reader = ResponseReader(to: .post)
            try reader.read(bytes.span.extracting(first: count))
            let verdict = reader.response.flatMap(GRPCHealth.verdict)
            #expect(verdict == (count == bytes.count ? expected : nil))
        }
    }
}
