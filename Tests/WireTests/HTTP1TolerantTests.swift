// What services answer, row by row: taken with one meaning and written strictly, or refused with a reason. Each row comes whole, byte by
// byte and split at every offset.

import PikoMemory
import Testing
import PikoWire

/// What a service sends, and the head that goes on to a client, or why it is refused.
struct TolerantRow: Sendable, CustomTestStringConvertible {
    let text: String
    let written: String?
    let reason: String
    var testDescription: String { text.debugDescription }
}

/// A head that ends with `\r\n\r\n`, and what is passed on of it.
private func taken(_ text: String, _ written: String) -> TolerantRow { TolerantRow(text: text, written: written + "\r\n\r\n", reason: "") }
private func refused(_ text: String, _ reason: String) -> TolerantRow { TolerantRow(text: text, written: nil, reason: reason) }
/// These lines behind a sound status line; what becomes of them.
private func field(_ lines: String, _ written: String) -> TolerantRow {
    taken("HTTP/1.1 200 OK\r\n\(lines)\r\n\r\n", "HTTP/1.1 200 OK\r\n\(written)")
}
private func field(_ lines: String, refused reason: String) -> TolerantRow { refused("HTTP/1.1 200 OK\r\n\(lines)\r\n\r\n", reason) }

private let badFraming = "malformed Content-Length or Transfer-Encoding field"

/// Reads a head as a connection to a service does. Returns what is written of it for a client that asked with GET, and what is behind it.
private func passOn(_ bytes: [UInt8], arrival: [Int]) -> (written: String, rest: String, reason: String)? {
    var parser = TidyHeadParser()
    var head = Head()
    var output = ByteBuffer()
    do throws(HTTPError) {
        for end in arrival {
            var input = Array(bytes[..<end])
            if try parser.parse(input.span, into: &head) == .incomplete {
                guard parser.isHolding else { continue }
                var tidied = ByteBuffer()
                parser.tidy(head, input.span, into: &tidied)
                input = latin1(text(tidied))
                guard try parser.parse(input.span, into: &head) == .complete else { return nil }
            }
            var rewrite = ResponseRewrite()
            rewrite.framing = try BodyFraming.response(head, to: .get)
            HeadWriter.writeResponse(head, input.span, rewrite: rewrite, into: &output)
            let all = input + bytes[end...]
            return (text(output), text(all.span, head.length..<all.count), "")
        }
        return nil
    } catch {
        return ("", "", "\(error.reason)")
    }
}

@Suite struct HTTP1TolerantTests {
    @Test(arguments: [
        // Status lines.
        taken("HTTP/1.1 200\r\n\r\n", "HTTP/1.1 200 "), taken("HTTP/1.1  200 OK\r\n\r\n", "HTTP/1.1 200 OK"),
        taken("HTTP/1.1 999 No\r\n\r\n", "HTTP/1.1 999 No"),
        taken("HTTP/1.2 200 OK\r\n\r\n", "HTTP/1.1 200 OK"), taken("HTTP/2.0 200 OK\r\n\r\n", "HTTP/1.1 200 OK"),
        taken("HTTP/1.1 200 \u{e4}\r\n\r\n", "HTTP/1.1 200 \u{e4}"),
        taken("HTTP/1.1 200 a\u{1}b\r\n\r\n", "HTTP/1.1 200 a b"), taken("\r\n\n\r\nHTTP/1.1 200 OK\r\n\r\n", "HTTP/1.1 200 OK"),
        refused("HTTP/1.1 1000 x\r\n", "invalid status"), refused("HTTP/1.1 099 x\r\n", "invalid status"),
        refused("HTTP/1.1 20 x\r\n", "invalid status"), refused("HTTP/1.1 200OK\r\n", "invalid status"),
        refused("HTTP/1.1    \r\n", "invalid status"), refused("HTTP/0.9 200 OK\r\n", "invalid HTTP version"),
        refused("HTTP/2 200 OK\r\n", "invalid status line"), refused("SSH-2.0\r\n", "invalid status line"),
        refused("HTTP/1.1 200 a\u{0}b\r\n", "control character in the reason phrase"),
        refused("HTTP/1.1 200 a\rb\r\n", "control character in the reason phrase"),
        refused(" \r\nHTTP/1.1 200 OK\r\n", "invalid status line"),
        // Line ends.
        taken("HTTP/1.1 200 OK\nX: 1\nY:2\n\n", "HTTP/1.1 200 OK\r\nX: 1\r\nY: 2"),
        taken("HTTP/1.1 200 OK\r\nX: 1\n\r\n", "HTTP/1.1 200 OK\r\nX: 1"),
        taken("HTTP/1.1 200 OK\r\nX: 1\r\n\n", "HTTP/1.1 200 OK\r\nX: 1"),
        refused("HTTP/1.1 200 OK\r\nX: 1\r\r\n", "control character in a field value"),
        // Lengths.
        field("Content-Length: 0005", "Content-Length: 5"),
        field("Content-Length: 5\r\nX: 1\r\ncontent-length: 5", "X: 1\r\nContent-Length: 5"),
        field("Content-Length: 5, 05 ,5", "Content-Length: 5"),
        field("Content-Length: 5\r\nTransfer-Encoding: chunked", "Transfer-Encoding: chunked"),
        field("Transfer-Encoding: chunked\r\nContent-Length: 5\r\nX: 1", "X: 1\r\nTransfer-Encoding: chunked"),
        taken("HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked"),
        field("Content-Length: 5\r\nContent-Length: 6", refused: "more than one Content-Length, and they differ"),
        field("Content-Length: 5, 6", refused: "more than one Content-Length, and they differ"),
        field("Content-Length: 5,", refused: "invalid Content-Length field"),
        field("Content-Length:", refused: "invalid Content-Length field"),
        field("Content-Length: 5\r\nContent-Length:", refused: "invalid Content-Length field"),
        field("Content-Length: -1", refused: "invalid Content-Length field"),
        field("Content-Length: 5 5", refused: "invalid Content-Length field"),
        field("Content-Length: \u{b}5", refused: "invalid Content-Length field"),
        field(
            "Content-Length: 5\r\nContent-Length: 6\r\nTransfer-Encoding: chunked", refused: "more than one Content-Length, and they differ"
        ),
        field("Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked", refused: "more than one Transfer-Encoding field"),
        field("Transfer-Encoding: gzip, chunked", refused: "unknown transfer coding"),
        field("Transfer-Encoding: identity\r\nContent-Length: 5", refused: "unknown transfer coding"),
        field("Transfer-Encoding: \u{b}chunked", refused: "invalid Transfer-Encoding field"),
        // Fields.
        field("X: a\u{1b}[1m\u{7f}\u{e4}", "X: a [1m \u{e4}"), field("X: a\r\n b\r\n\t c\r\nY: 1", "X: a   b  \t c\r\nY: 1"),
        field("X:\n b", "X: b"), field("Content_Type: a\r\nX_Y: 1", "Content_Type: a\r\nX_Y: 1"),
        field("Connection: \"a\", Keep Alive, X\r\nX: 1\r\nY: 2", "Y: 2"),
        field("X: a\u{0}b", refused: "control character in a field value"),
        field("X: a\r\n \u{0}", refused: "control character in a field value"),
        field("X : 1\r\nY\t :2\r\n 3", "X: 1\r\nY: 2   3"), field(" X: 1\r\nY: 2", "Y: 2"),
        field("X: 1\r\nno colon\r\n more\r\n: a\r\nA B: c\r\nY: 2", "X: 1\r\nY: 2"), field("X:\r\nnone\r\n more", "X: "),
        field("Vary : Content-Length", "Vary: Content-Length"),
        field("Content-Length : 5", refused: badFraming), field("transfer-encoding\t: chunked", refused: badFraming),
        field("Content-Length 5", refused: badFraming), field("Content Length: 5", refused: badFraming),
        field(" Content-Length: 5", refused: badFraming), field("X\r\n Transfer-Encoding: chunked", refused: badFraming),
        field("\u{b}Transfer-Encoding: chunked", refused: badFraming),
        field("HTTP/1.1 404 Not Found", refused: "status line among the fields"),
        field("X\rY: 1", refused: "control character in a field value"),
        field("X: 1\r\n \r\nY: 1", refused: "line of white space among the fields"),
        field("Content-Length:\r\n 5", refused: "invalid Content-Length field"),
        field("Content-Length: 5\r\n 5", refused: "folded Content-Length or Transfer-Encoding field"),
        field("Transfer-Encoding: chunked\r\n , x", refused: "folded Content-Length or Transfer-Encoding field"),
    ])
    func heads(_ row: TolerantRow) {
        let bytes = latin1(row.text + (row.written == nil ? "" : "rest"))
        for arrival in arrivals(bytes.count) {
            let outcome = passOn(bytes, arrival: arrival)
            #expect(outcome?.written == row.written ?? "" && outcome?.reason == row.reason, "\(outcome as Any) of \(arrival.prefix(2))")
            #expect(row.written == nil || outcome?.rest == "rest")
        }
    }

    @Test func aDoubtfulFramingEndsItsConnection() throws {
        for (text, isPersistent) in [
            ("HTTP/1.1 200 OK\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n", false),
            ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n", true),
            ("HTTP/1.0 200 OK\r\nConnection: keep-alive\r\nTransfer-Encoding: chunked\r\n\r\n", false),
            ("HTTP/1.1 200 OK\r\nContent-Length: 5, 5\r\n\r\n", true),
        ] {
            var parser = TidyHeadParser()
            var head = Head()
            #expect(try parser.parse(latin1(text).span, into: &head) == .complete)
            #expect(head.isPersistent == isPersistent, "\(text.debugDescription)")
        }
    }

    @Test func looseHeadsOfAnExchangeAreBounded() throws {
        let interim = latin1("HTTP/1.1 100 Continue\n\n")
        var parser = TidyHeadParser()
        var head = Head()
        func takeOne() throws {
            _ = try parser.parse(interim.span, into: &head)
            var tidied = ByteBuffer()
            parser.tidy(head, interim.span, into: &tidied)
        }
        for _ in 0..<8 { try takeOne() }
        #expect(throws: HTTPError.self) { try takeOne() }
        parser.reset()
        parser.beginExchange(HeadLimits())
        try takeOne()
    }

    @Test func limitsOfResponsesNameThemselves() {
        let head = "HTTP/1.1 200 OK\r\n"
        func reason(_ text: String) -> String? {
            var parser = TidyHeadParser(limits: HeadLimits(bytesMax: 100, fieldsMax: 3))
            var head = Head()
            do throws(HTTPError) {
                _ = try parser.parse(latin1(text).span, into: &head)
                return nil
            } catch {
                return "\(error.status) \(error.reason)"
            }
        }
        #expect(reason(head + "A:\r\nB:\r\nC:\r\n\r\n") == nil)
        #expect(reason(head + "A:\r\nB:\r\nC:\r\nD:\r\n\r\n") == "502 more response header fields than the limit")
        #expect(reason(head + "A: " + String(repeating: "a", count: 100)) == "502 response header larger than the limit")
    }

    // MARK: Chunks

    @Test(arguments: [
        ChunkRow("5 \r\nhello\r\n0\t \r\n\r\n", "hello"), ChunkRow("5 ;a=b\r\nhello\r\n0; a = b\r\n\r\n", "hello"),
        ChunkRow("5;\r\nhello\r\n0;;=\"\u{1}\u{e4}\r\n\r\n", "hello"),
        ChunkRow("5\nhello\n0\n\n", "hello"), ChunkRow("5\nhello\r\n0\r\n\n", "hello"), ChunkRow("2\n\r\n\n0\n\r\n", "\r\n"),
        ChunkRow("00000000000000000000a\r\n0123456789\r\n00000000000000000000\r\n\r\n", "0123456789"),
        ChunkRow("0\nX: 1\nY: 2\r\n\n", "", trailers: "X: 1\r\nY: 2\r\n"),
        ChunkRow("0\r\nX: 1\r\nY: 2\r\n 3\r\n\t4\r\nZ: 5\r\n\r\n", "", trailers: "X: 1\r\nZ: 5\r\n"),
        ChunkRow("0\r\nX: 1\r\nHost: 2\r\n 3\r\n\r\n", "", trailers: "X: 1\r\n"),
        ChunkRow("0\r\nX: \u{1}\r\nY: 1\r\n\r\n", "", trailers: "Y: 1\r\n"), ChunkRow("0\r\nContent-Length: 5\n\n", ""),
        ChunkRow(" 5\r\n", nil), ChunkRow("5 a\r\n", nil), ChunkRow("5,\r\n", nil), ChunkRow("0x5\r\n", nil), ChunkRow("\r\n", nil),
        ChunkRow("5\u{b}\r\n", nil), ChunkRow("5\r\r\n", nil), ChunkRow("5;a\rb\r\n", nil), ChunkRow("5 \rb\r\n", nil),
        ChunkRow("10000000000000005\r\n", nil), ChunkRow("5\r\nhello0\r\n", nil), ChunkRow("5\r\nhello\r\n\r\n", nil),
        ChunkRow("5\r\nhello\rx", nil), ChunkRow("0\r\n X: 1\r\n\r\n", nil), ChunkRow("0\r\nX : 1\r\n\r\n", nil),
        ChunkRow("0\r\nX\n\n", nil),
        ChunkRow("0\r\nX: 1\r\r\n\r\n", nil), ChunkRow("0\r\nX: \u{0}\r\n\r\n", nil),
    ])
    func chunks(_ row: ChunkRow) {
        let outcome = decodeChunks(row.text + (row.body == nil ? "" : "next"), isTolerant: true)
        if let body = row.body {
            #expect(outcome == .complete(body, row.trailers, row.text.unicodeScalars.count))
        } else {
            guard case .refused(400, _) = outcome else {
                Issue.record("\(outcome)")
                return
            }
        }
    }

    /// Sizes that are filled up with blanks are no long extension, however many there are.
    @Test func blanksBehindSizesAreCountedByLine() {
        let limits = ChunkLimits(extensionBytesMax: 6)
        let body = String(repeating: "1      \r\nx\r\n", count: 100) + "0\r\n\r\n"
        let bytes = latin1(body)
        #expect(
            decodeChunks(bytes, limits: limits, isTolerant: true, arrival: [bytes.count])
                == .complete(String(repeating: "x", count: 100), "", bytes.count))
        for size in ["1       \r\n", "1;abcdef\r\n", "00000000000000000000001\r\n"] {
            #expect(decodeChunks(size, limits: limits, isTolerant: true) == .refused(400, "chunk extensions too long"))
        }
    }
}
