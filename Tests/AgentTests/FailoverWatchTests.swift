// When a connection from an address that is no longer preferred is cut.

import PikoBase
import PikoTransport
import Testing

@testable import PikoTunnels

@Suite struct FailoverWatchTests {
    /// The new session answers from second 0. TCP resends in the given seconds.
    private func secondOfCut(resends: [Int], lastAnswer: Int = -100) -> Int? {
        let start = Instant(nanoseconds: 0)
        var watch = FailoverWatch(now: start, timeouts: resends.count { $0 <= 0 })
        return stride(from: 0, to: 200, by: 2).first { second in
            let timeouts = resends.count { $0 <= second }
            return watch.check(now: start + Duration.seconds(second), unanswered: .seconds(second - lastAnswer), timeouts: timeouts) == .cut
        }
    }

    @Test func busyAndQuietConnectionsAreCutAfterThirtySeconds() {
        #expect(secondOfCut(resends: [-1, 1, 4, 10, 23, 49]) == 30)
        #expect(secondOfCut(resends: []) == 30)
    }

    @Test func afterAnOutageTCPGetsAnotherAttempt() { #expect(secondOfCut(resends: [-50, -1, 100]) == 102) }

    @Test func anAnswerStartsTheTimeAgain() { #expect(secondOfCut(resends: [], lastAnswer: 20) == 50) }
}
