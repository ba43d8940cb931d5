// Receive windows above the protocol's initial one (`stream.max_window_size`).

import PikoBase
import PikoMemory
import Testing

@testable import PikoWire

@Suite struct ConfiguredWindowTests {
    @Test func aConfiguredWindowOfThePeerIsNotGrowth() {
        let harness = YamuxHarness(.server)
        harness.open()
        harness.feed(yamuxFrame(1, yamuxACK, 2, 1_000))
        harness.feed(yamuxFrame(1, 0, 2, 5_000))
        #expect(harness.session.peerWindowBytes == 263_144)
        #expect(harness.session.sendWindow(harness.names[2]!) == 268_144)
    }

    @Test(arguments: [(262_144, 16_777_216), (4_194_304, 262_144)])
    func aStreamGoesOnInAWorkerWithAnotherWindow(_ before: Int, _ after: Int) throws {
        var limits = YamuxLimits()
        limits.windowBytesMax = before
        let harness = YamuxHarness(.server, limits: limits)
        harness.open()
        harness.feed(yamuxData(2, [UInt8](repeating: 1, count: before), flags: yamuxACK))
        _ = harness.takeOutput()
        var writer = StateWriter()
        harness.session.write(into: &writer)
        var reader = StateReader()
        limits.windowBytesMax = after
        harness.session = try YamuxSession(reading: &reader, writer.bytes.span, role: .server, limits: limits)
        harness.session.consumed(harness.names[2]!, before)
        #expect(harness.takeOutput() == yamuxFrame(1, 0, 2, UInt32(max(before, after))))
    }
}
