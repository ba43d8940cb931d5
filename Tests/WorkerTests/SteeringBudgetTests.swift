// How many TLS clients one worker may send to a sibling.

import PikoBase
import Testing

@testable import PikoWorker

@Suite struct SteeringBudgetTests {
    @Test(arguments: [2, 16, 64]) func allSendersTogetherKeepTheRate(workers: Int) {
        var budget = SteeringBudget()
        let times = (0..<10_000).map { Instant(nanoseconds: UInt64($0) * 1_000_000) }
        let sent = times.count { budget.take(for: 1, workers: workers, now: $0) }
        #expect(abs(sent - SteeringBudget.burst - 10 * SteeringBudget.perSecond / (workers - 1)) <= 1)
    }

    @Test func aFloodLeavesOtherSiblingsTheirShare() {
        var budget = SteeringBudget()
        let now = Instant(nanoseconds: 5)
        let sent = [1, 2].map { sibling in (0..<100).count { _ in budget.take(for: sibling, workers: 4, now: now) } }
        #expect(sent == [SteeringBudget.burst, SteeringBudget.burst])
    }
}
