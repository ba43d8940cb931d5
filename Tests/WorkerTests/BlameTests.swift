// Who is to blame for a failure, and when a service counts as hanging.

import PikoBase
import PikoTelemetry
import Testing

@testable import PikoWorker

@Suite struct BlameTests {
    @Test func aBrokenHopIsNotTheService() {
        #expect(Blame(way: .node("b")).withoutResponse == .nodeUnreachable)
        #expect(Blame(way: .sibling(2)).withoutResponse == .workerFailed)
        #expect(Blame(way: .sibling(2), isOutOfDescriptors: true).withoutResponse == .descriptorLimit)
        #expect(Blame(way: .session(1)).withoutResponse == nil && Blame(way: .data(1), isOutOfDescriptors: true).withoutResponse == nil)
    }

    @Test func aLivingHopPassesOnTheServicesCut() {
        #expect(Blame(way: .node("b")).cutResponse == nil && Blame(way: .sibling(2)).cutResponse == nil)
        #expect(Blame(way: .node("b"), isHopGone: true).cutResponse == .nodeUnreachable)
        #expect(Blame(way: .sibling(2), isHopGone: true).cutResponse == .workerFailed)
    }

    @Test func aShortageExplainsOnlyWhatNeededADescriptor() {
        #expect(Blame(isOutOfDescriptors: true).withoutRoute == .noAgent)
        #expect(Blame(wasNodeUnreachable: true).withoutRoute == .nodeUnreachable)
        #expect(Blame(wasNodeUnreachable: true, isOutOfDescriptors: true).withoutRoute == .descriptorLimit)
        #expect(Blame(way: .sibling(2), isOutOfDescriptors: true).withoutRoute == .descriptorLimit)
    }
}

@Suite struct StallWatchTests {
    private func at(_ seconds: Int) -> Instant { Instant(nanoseconds: 0) + .seconds(seconds) }

    private func kinds(_ watch: inout StallWatch, waitingSince starts: [Int], at now: Int, isSilent: Bool = false) -> [Problem.Kind] {
        let waits = starts.map { StallWatch.Wait(endpoint: "shop", since: at($0), isAgentSilent: isSilent) }
        return watch.problems(waits, at: at(now), unixSeconds: 5_000).map(\.kind)
    }

    @Test func tenSecondsAreAStall() {
        var watch = StallWatch()
        #expect(kinds(&watch, waitingSince: [0, 1], at: 9) == [])
        #expect(kinds(&watch, waitingSince: [0, 1], at: 12) == [.serviceStalled])
        #expect(kinds(&watch, waitingSince: [0], at: 12, isSilent: true) == [.agentStalled])
    }

    @Test func longPollsAreLearnedAndForgotten() {
        var watch = StallWatch()
        for minute in 0...30 {
            watch.answered("shop", after: .seconds(minute == 0 ? 25 : 24), at: at(minute * 60))
            #expect(kinds(&watch, waitingSince: [minute * 60], at: minute * 60 + 26) == [])
        }
        #expect(kinds(&watch, waitingSince: [1_800], at: 1_840) == [.serviceStalled])
        #expect(kinds(&watch, waitingSince: [3_000], at: 3_011) == [.serviceStalled])
    }

    @Test func impatientClientsShowAStallUntilAnAnswerComes() {
        var watch = StallWatch()
        for start in [0, 5, 10] {
            #expect(kinds(&watch, waitingSince: [], at: start) == [])
            watch.gaveUp(StallWatch.Wait(endpoint: "shop", since: at(start)), at: at(start + 3))
        }
        #expect(kinds(&watch, waitingSince: [], at: 14) == [.serviceStalled])
        watch.answered("shop", after: .milliseconds(1), at: at(15))
        #expect(kinds(&watch, waitingSince: [], at: 15) == [])
    }

    @Test func theListIsBounded() {
        var watch = StallWatch()
        let waits = (0..<1_000).map { StallWatch.Wait(endpoint: "e\($0)", since: at(0)) }
        let found = watch.problems(waits, at: at(20), unixSeconds: 5_000)
        #expect(found.count == StallWatch.endpointsMax)
    }
}
