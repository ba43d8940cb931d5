// The code that handles many bytes at a time, against plain loops.

import PikoMemory
import Testing

@Suite struct BlockScanTests {
    private static let nameBytes = Array("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-".utf8)

    @Test func scansStopAtTheRightBytes() {
        for byte in UInt8.min...UInt8.max {
            let isControl = byte < 0x20 || byte == 0x7f
            var stops = [!Self.nameBytes.contains(byte), isControl, isControl || byte > 0x7f || byte == 0x22 || byte == 0x5c]
            stops += [!"abcdefghijklmnopqrstuvwxyz0123456789-.".utf8.contains(byte), byte <= 0x20]
            for place in [0, 1, 7, 8, 15, 16, 17, 31, 32, 36] {
                var bytes = [UInt8](repeating: 0x61, count: 37)
                bytes[place] = byte
                for (start, end) in [(0, 37), (1, 17), (8, 8), (2, 15), (30, 37)] {
                    let found = [
                        endOfPlainName(in: bytes.span, from: start, to: end), endOfPlainValue(in: bytes.span, from: start, to: end),
                        endOfPlainText(in: bytes.span, from: start, to: end), endOfLowerCaseName(in: bytes.span, from: start, to: end),
                        endOfWord(in: bytes.span, from: start, to: end),
                    ]
                    if found != stops.map({ $0 && (start..<end).contains(place) ? place : end }) { Issue.record("\(byte) at \(place)") }
                }
            }
        }
    }

    @Test func namesAreCapitalized() {
        for byte in Self.nameBytes {
            for length in 0...17 {
                let name = String(decoding: [UInt8](repeating: byte, count: length) + [0x2d, byte, 0x5a], as: UTF8.self)
                let words = name.split(separator: "-", omittingEmptySubsequences: false)
                let expected = words.map { $0.prefix(1).uppercased() + $0.dropFirst().lowercased() }.joined(separator: "-")
                let head = Array("-\(name): value".utf8)
                var buffer = ByteBuffer()
                buffer.appendCapitalized(head.span, 1..<length + 4)
                let written = [UInt8](copying: buffer.span)
                #expect(written == Array(expected.utf8))
            }
        }
    }

    @Test func onlyLowerCaseDigitsAreNumbers() {
        for byte in UInt8.min...UInt8.max {
            for place in 0..<8 {
                var bytes = Array("09af18be".utf8)
                bytes[place] = byte
                let expected = "0123456789abcdef".utf8.contains(byte) ? UInt32(String(decoding: bytes, as: UTF8.self), radix: 16) : nil
                if hexadecimalNumber(bytes.span, at: 0) != expected { Issue.record("\(byte) at \(place)") }
            }
        }
    }

    @Test func aCopyIsMaskedInPiecesAsInOne() {
        let payload = (0..<150).map { UInt8($0) }
        let expected = payload.map { $0 ^ ($0 % 4 + 1) }
        for split in 0...150 {
            var buffer = ByteBuffer()
            buffer.append(masking: payload.span.extracting(0..<split), key: 0x0403_0201, offset: 0)
            let rest = [UInt8](capacity: 150) {
                appendMasked(payload.span.extracting(split..<150), key: 0x0403_0201, offset: split, to: &$0)
            }
            let masked = [UInt8](copying: buffer.span) + rest
            #expect(masked == expected)
        }
    }
}
