// A client's streams start with the window that its uploads have earned, while nothing waits.

import Testing

@testable import PikoWire

@Suite struct HTTP2HeadStartTests {
    @Test func followsTheLargestGrowthUpToItsBound() {
        var headStart = HTTP2HeadStart()
        for (growth, changes, expected) in [(0, false, 0), (500_000, true, 500_000), (100, false, 500_000), (4_000_000, true, 2_097_152)] {
            headStart.earn(growth)
            let hasChanged = headStart.adjust(heldBytes: 1_048_576, isShortOfMemory: false)
            #expect(hasChanged == changes && headStart.announced == expected)
        }
    }

    @Test(arguments: [(1_048_577, false), (0, true)])
    func mustBeEarnedAgainAfterTrouble(heldBytes: Int, isShortOfMemory: Bool) {
        var headStart = HTTP2HeadStart()
        headStart.earn(500_000)
        let changes = [(0, false), (heldBytes, isShortOfMemory), (0, false)].map { headStart.adjust(heldBytes: $0, isShortOfMemory: $1) }
        #expect(changes == [true, true, false])
        #expect(headStart.announced == 0 && headStart.tolerated == 500_000)
    }
}
