// A CancelRequest of Postgres in place of a ClientHello.

import PikoWire
import Testing

@Suite struct PostgresCancelTests {
    private func packet(_ length: Int) -> [UInt8] {
        [0, 0, UInt8(length >> 8), UInt8(length & 255), 4, 210, 22, 46] + [UInt8](repeating: 7, count: length - 8)
    }

    private func step(_ bytes: [UInt8], answersPostgres: Bool = true) -> TLSOpening.Step? {
        var opening = TLSOpening(answersPostgres: answersPostgres)
        return try? opening.next(bytes.span)
    }

    @Test(arguments: [16, 17, 255, 256, 268])
    func isRecognisedOnlyWhenItIsWhole(_ length: Int) {
        for count in 0..<length { #expect(step(Array(packet(length).prefix(count))) == .needMore) }
        #expect(step(packet(length)) == .cancel(length: length))
        #expect(step(packet(length) + [1, 2]) == .cancel(length: length))
        #expect(step(packet(length), answersPostgres: false) == nil)
    }

    @Test func otherPlainTextIsRefused() {
        #expect(step(packet(15)) == nil)
        #expect(step(packet(269)) == nil)
        for index in [0, 1, 4, 5, 6, 7] {
            var changed = packet(16)
            changed[index] ^= 0x80
            #expect(step(changed) == nil)
        }
    }
}
