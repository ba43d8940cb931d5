// The limit on a client's streams follows its quiet ones.

import Testing

@testable import PikoWire

@Suite struct HTTP2StreamLimitTests {
    private func limit(extra: Int) -> HTTP2StreamLimit {
        var limits = HTTP2Limits()
        limits.quietStreamsMax = extra
        return HTTP2StreamLimit(limits)
    }

    @Test(arguments: [0, 900]) func theAnnouncedLimitMovesInSteps(extra: Int) {
        var limit = limit(extra: extra)
        for (quiet, expected) in [(49, 100), (50, 150), (1, 150), (0, 100), (880, 980), (900, 1_000), (1_000, 1_000), (500, 600)] {
            limit.quiet = quiet
            _ = limit.adjust()
            #expect(limit.announced == (extra == 0 ? 100 : expected))
            // A client that obeys is never refused.
            let admitsLast = limit.admits(beside: limit.announced - 1) { limit.announced - 1 }
            #expect(admitsLast)
        }
    }

    @Test(arguments: [(0, 100, 100, false), (900, 0, 99, true), (900, 49, 100, false), (900, 999, 999, true), (900, 1_000, 1_000, false)])
    func refusals(extra: Int, quiet: Int, open: Int, expected: Bool) {
        var limit = limit(extra: extra)
        limit.quiet = quiet
        _ = limit.adjust()
        let admits = limit.admits(beside: open) { open }
        #expect(admits == expected)
    }

    @Test func closedStreamsHaveSomeRoomOfTheirOwn() {
        #expect([149, 150].map { limit(extra: 900).admits(beside: $0) { 99 } } == [true, false])
    }

    @Test func aLowerLimitBindsOnceItIsAcknowledged() {
        var limit = limit(extra: 900)
        for quiet in [50, 0] {
            limit.quiet = quiet
            _ = limit.adjust()
        }
        for expected in [true, true, false, false] {
            limit.settingsAcknowledged()
            let admits = limit.admits(beside: 100) { 100 }
            #expect(admits == expected)
        }
    }
}
