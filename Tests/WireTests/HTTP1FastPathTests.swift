// The parser's fast path against its slow path. The fast path only takes lines that arrive whole, so a head that arrives byte by byte
// never meets it. The fuzz driver and the llhttp vectors compare the two in the same way.

import PikoTestKit
import Testing

@testable import PikoWire

@Suite struct HTTP1FastPathTests {
    private static let names = KnownHeader.allCases.dropFirst().map { "\($0.name)" }

    @Test func everyKnownNameIsRecognisedAndNoOther() {
        for (known, name) in zip(KnownHeader.allCases.dropFirst(), Self.names) {
            for bytes in [latin1(name), latin1(name.uppercased())] {
                let found = KnownHeader(token: bytes.span, bytes.indices)
                #expect(found == known)
            }
            for place in 0..<name.count {
                for byte in latin1("_^mQ-0") {
                    var bytes = latin1(name)
                    bytes[place] = byte
                    if KnownHeader(token: bytes.span, bytes.indices) != KnownHeader(bytes.span, bytes.indices) { Issue.record("\(bytes)") }
                }
            }
        }
    }

    @Test func mangledHeadsReadTheSame() {
        var random = SeededGenerator(seed: 1)
        let values = ["", " 5", "chunked", "close, x-a ", "\tb", " 100-continue", " a value that is longer than two blocks"]
        let odd = latin1("\r\n\t :_\0\u{7f}\u{80}\u{ff}@[`{/")
        for round in 0..<1_500 {
            // Requests, responses and tolerated responses, also under small limits.
            let mode: UInt8 = [0, 1, 3, 4, 7, 10][round % 6]
            let start = latin1(mode % 3 == 0 ? "POST / HTTP/1.1\r\nHost: a\r\n" : "HTTP/1.1 200 OK\r\n")
            var lines: [UInt8] = []
            for _ in 0...round % 5 {
                lines += latin1("\((Self.names + ["X-A"]).randomElement(using: &random)!):\(values.randomElement(using: &random)!)\r\n")
            }
            for _ in 0..<Int.random(in: 0...2, using: &random) {
                lines[Int.random(in: lines.indices, using: &random)] = odd.randomElement(using: &random)!
            }
            let input = [mode, 30, 9, 17, 40] + start + lines + [13, 10]
            #expect(HTTPFuzz.failure(of: input) == nil, "\(input)")
        }
    }
}
