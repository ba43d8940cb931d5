// Which listeners a node refuses after rebalancing has sent them away, and while it is drained.

import PikoBase
import Testing

@testable import PikoWorker

private func second(_ number: Int) -> Instant { Instant(nanoseconds: 0) + .seconds(number) }

@Suite struct ListenerCountsTests {
    @Test func aCountBelongsToOneListenerAndIsRemovedOnce() {
        var counts = ListenerCounts(lifetime: .seconds(30))
        _ = counts.add(1, of: "web", now: second(0))
        let attempts: [(UInt32, String)] = [(2, "web"), (1, "acme/web"), (1, "web"), (1, "web")]
        let refusals = attempts.map { counts.remove($0.0, of: $0.1, now: second(0)) }
        #expect(refusals == [false, false, true, false])
    }

    @Test func listenerCountsAreBoundedAndExpire() {
        var counts = ListenerCounts(lifetime: .seconds(30))
        let kept = (0...ListenerCounts.listenersMax).count { counts.add(UInt32($0), of: "web", now: second(0)) }
        #expect(kept == ListenerCounts.listenersMax)
        let knownListenerRises = counts.add(1, of: "web", now: second(0))
        #expect(knownListenerRises && counts.count(1, of: "web", now: second(29)) == 2)
        let hasRoom = counts.add(1, of: "other", now: second(30))
        let isCounted = counts.remove(1, of: "other", now: second(60))
        #expect(hasRoom && !isCounted)
    }
}

@Suite struct DrainRefusalsTests {
    private typealias Visit = (second: Int, service: DrainRefusals.Service, isAdmitted: Bool)

    private static let histories: [(isRedundant: Bool, visits: [Visit])] = [
        (false, [(0, .nowhere, false), (0, .nowhere, true), (1, .nowhere, true)]),
        (false, [(0, .nowhere, false), (299, .nowhere, true)]),
        (false, [(0, .nowhere, false), (300, .nowhere, false), (301, .nowhere, true)]),
        (false, [(0, .elsewhere, false), (200, .elsewhere, false), (400, .nowhere, true)]),
        (false, [(0, .nowhere, false), (1, .here, false), (2, .elsewhere, false)]),
        // It moved away when the drain began, and comes back after an outage.
        (false, [(0, .here, false), (60, .nowhere, false), (61, .nowhere, true)]),
        (true, [(0, .nowhere, false), (0, .nowhere, false), (1, .nowhere, false), (1, .nowhere, true)]),
    ]

    private func attempt(_ listener: UInt32, isRedundant: Bool = false) -> DrainRefusals.Attempt {
        DrainRefusals.Attempt(endpoint: "web", listener: listener, isRedundant: isRedundant)
    }

    @Test func onlyAListenerThatReturnsIsAdmitted() {
        for history in Self.histories {
            var refusals = DrainRefusals()
            let attempt = attempt(1, isRedundant: history.isRedundant)
            let admitted = history.visits.map { refusals.judge(attempt, served: $0.service, now: second($0.second)) == .admit }
            #expect(admitted == history.visits.map(\.isAdmitted), "\(history)")
        }
    }

    @Test func aSiblingsRefusalCountsOnlyForItsListener() {
        var refusals = DrainRefusals()
        _ = refusals.count(1, of: "web", now: second(0))
        let verdicts = [1, 2].map { refusals.judge(attempt($0), served: .nowhere, now: second(1)) }
        #expect(verdicts == [.admit, .refuseAndCount])
    }

    @Test func aFullTableOfRefusalsLocksNobodyOut() {
        var refusals = DrainRefusals()
        for listener in 0..<ListenerCounts.listenersMax { _ = refusals.count(UInt32(listener), of: "other", now: second(0)) }
        let verdicts = [.elsewhere, .nowhere].map { refusals.judge(attempt(1), served: $0, now: second(1)) }
        #expect(verdicts == [.refuse, .admit])
    }
}
