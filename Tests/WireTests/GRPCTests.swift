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

    /// SERVING, NOT_SERVING and the empty message.
    static let compressed: [([UInt8], Bool)] = [
        // gzip
        ([0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 2, 3, 0xe3, 0x60, 4, 0, 0x61, 0xa8, 7, 0xfe, 2, 0, 0, 0], true),
        ([0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 2, 3, 0xe3, 0x60, 2, 0, 0xdb, 0xf9, 0x0e, 0x67, 2, 0, 0, 0], false),
        ([0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 2, 3, 3, 0, 0, 0, 0, 0, 0, 0, 0, 0], false),
        // deflate
        ([0x78, 0x9c, 0xe3, 0x60, 4, 0, 0, 0x13, 0, 0x0a], true),
        ([0x78, 0x9c, 0xe3, 0x60, 2, 0, 0, 0x14, 0, 0x0b], false),
        ([0x78, 0x9c, 3, 0, 0, 0, 0, 1], false),
        // zstd
        ([0x28, 0xb5, 0x2f, 0xfd, 0x20, 2, 0x11, 0, 0, 8, 1], true),
        ([0x28, 0xb5, 0x2f, 0xfd, 0x20, 2, 0x11, 0, 0, 8, 2], false),
    ]

    @Test(arguments: compressed)
    func compressedHealth(message: [UInt8], serves: Bool) throws {
        let head = "HTTP/1.1 200 OK\r\ncontent-type: application/grpc\r\nTransfer-Encoding: chunked\r\n\r\n"
        var bytes = Array("\(head)\(String(message.count + 5, radix: 16))\r\n".utf8)
        bytes += [1, 0, 0, 0, UInt8(message.count)] + message
        bytes += "\r\n0\r\ngrpc-status: 0\r\n\r\n".utf8
        var reader = ResponseReader(to: .post)
        try reader.read(bytes.span)
        let verdict = reader.response.flatMap(GRPCHealth.verdict)
        #expect(verdict == (serves ? .serving : .failed("the service says that it is not serving")))
    }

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
