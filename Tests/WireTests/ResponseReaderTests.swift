// Responses to Piko's own requests, split at every position.

import PikoWire
import Testing

@Suite struct ResponseReaderTests {
    /// The response, whether the connection then ends, and the expected status and body.
    static let rows: [(String, Bool, String)] = [
        ("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}", false, "200 {}"),
        ("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n{}", false, "not whole"),
        ("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n{}", true, "not whole"), ("HTTP/1.1 200 OK\r\n\r\n{}", false, "not whole"),
        ("HTTP/1.1 200 OK\r\n\r\n{}", true, "200 {}"), ("HTTP/1.1 200 OK\r\nContent-Len", true, "not whole"), ("", true, "not whole"),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n{\r\n1\r\n}\r\n0\r\n\r\n", false, "200 {}"),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n{\r\n1\r\n}\r\n0\r\n", true, "not whole"),
        ("HTTP/1.1 204 No Content\r\n\r\n", false, "204 "), ("HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n", false, "404 "),
        ("HTTP/1.1 103 Early Hints\nLink: x\n\nHTTP/1.1 100 Continue\r\n\r\nHTTP/1.0 200 OK\r\n\r\n{}", true, "200 {}"),
        ("\r\nHTTP/1.1 200 OK\nA: b\n c\nContent-Length: 2, 2\n\n{}extra", false, "200 {}"),
        ("HTTP/1.1 200 OK\r\nContent-Length: 9\r\nTransfer-Encoding: chunked\r\n\r\n2 \n{}\n0\n\n", false, "200 {}"),
        ("SSH-2.0-x\r\n\r\n", true, "invalid"), ("HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n", true, "invalid"),
        ("HTTP/1.1 101 Switching Protocols\r\nUpgrade: x\r\nConnection: upgrade\r\n\r\n", true, "invalid"),
    ]

    private func read(_ pieces: [[UInt8]], hasEnded: Bool, to method: Method = .get) -> String {
        var reader = ResponseReader(to: method)
        do { for piece in pieces { try reader.read(piece.span) } } catch { return "invalid" }
        if hasEnded { reader.end() }
        guard let response = reader.response, response.isComplete else { return "not whole" }
        return "\(response.status) \(String(decoding: response.body, as: UTF8.self))"
    }

    @Test(arguments: rows) func reads(text: String, hasEnded: Bool, expected: String) {
        let bytes = Array(text.utf8)
        for split in 0...bytes.count { #expect(read([Array(bytes[..<split]), Array(bytes[split...])], hasEnded: hasEnded) == expected) }
    }

    @Test func responseToHeadHasNoBody() {
        #expect(read([Array("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n".utf8)], hasEnded: false, to: .head) == "200 ")
    }
}
