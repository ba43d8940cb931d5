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
            let admitsLast = limit.admits(beside: limit.announced - 1)
            #expect(admitsLast)
        }
    }

    @Test(arguments: [(0, 100, 100, false), (900, 0, 149, true), (900, 0, 150, false), (900, 999, 999, true), (900, 1_000, 1_000, false)])
    func refusals(extra: Int, quiet: Int, open: Int, expected: Bool) {
        var limit = limit(extra: extra)
        limit.quiet = quiet
        let admits = limit.admits(beside: open)
        #expect(admits == expected)
    }
}
