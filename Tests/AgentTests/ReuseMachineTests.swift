// When a service counts as keeping its connections, and how many closes the agent permits itself.

import PikoBase
import PikoTransport
import Testing

@testable import PikoAgent

private func instant(_ milliseconds: Int) -> Instant { Instant(nanoseconds: UInt64(milliseconds) * 1_000_000) }

@Suite struct ReuseMachineTests {
    private static let earlyClose = ReuseMachine.Event.closedByService(after: .milliseconds(5))

    /// Each event comes with its time in milliseconds.
    private static let histories: [(events: [(Int, ReuseMachine.Event)], keeps: Bool)] = [
        ([], false),
        ([(0, .secondAnswer)], true),
        ([(0, .stayedOpen(.milliseconds(999)))], false),
        ([(0, .stayedOpen(.seconds(1)))], true),
        ([(0, .closeFreedSlot)], true),
        ([(0, earlyClose)], false),
        ([(0, .closedByService(after: .seconds(5)))], true),
        ([(0, .secondAnswer), (1, .stayedOpen(.zero))], true),
        ([(0, .secondAnswer), (1, earlyClose)], false),
        ([(0, earlyClose), (1, .secondAnswer)], true),
        ([(0, earlyClose), (1_000, .stayedOpen(.seconds(1)))], true),
        ([(0, earlyClose), (9_999, .closeFreedSlot)], false),
        ([(0, earlyClose), (10_000, .closeFreedSlot)], true),
    ]

    @Test func aServiceMustShowThatItKeepsConnections() {
        for history in Self.histories {
            var machine = ReuseMachine()
            for (time, event) in history.events { machine.handle(event, now: instant(time)) }
            #expect(machine.keepsConnections == history.keeps, "\(history.events)")
        }
    }

    @Test(arguments: [(10, 501), (20, 500), (40, 250)])
    func closesAreLimitedToFiftyASecond(pause: Int, permitted: Int) {
        var budget = CloseBudget(burstMax: 1)
        let taken = stride(from: 0, to: 10_000, by: pause).count { budget.take(now: instant($0)) }
        #expect(taken == permitted)
    }

    @Test func aBurstOfClosesIsPermittedAgainAfterAPause() {
        var budget = CloseBudget(burstMax: 50)
        for second in 1...2 {
            let taken = (0..<80).count { _ in budget.take(now: instant(second * 1_000)) }
            #expect(taken == 50)
        }
    }
}
