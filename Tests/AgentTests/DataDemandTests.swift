// When data connections pay, and how many idle ones an agent may have.

import PikoBase
import PikoReactor
import PikoWire
import Testing

@testable import PikoTunnels

@Suite struct DataDemandTests {
    private let start = Instant(nanoseconds: 1_000_000_000_000)

    @Test func theSearchForAReserveEndsUntilTheNextSession() {
        var machine = DataPoolMachine(seed: 1)
        machine.lacksReserve = true
        for _ in 0..<2 {
            var opened = 0
            var wanted = machine.handle(.granted(DirectPoolLimits(connectionsMax: 1_024, idleMax: 128)), now: start)
            while wanted == 1, opened < 1_000 {
                opened += 1
                wanted = machine.handle(.opened, now: start)
                wanted += machine.handle(.closed(wasIdle: true), now: start)
            }
            #expect(opened == 64 && machine.nextDeadline == .never)
        }
    }

    /// Ten seconds of requests: how many a second, and the size of each.
    @Test(arguments: [
        (1, 4_096, DataDemand.Level.none), (8, 4_096, .none), (8, 30_000, .none), (12, 13, .busy), (5_000, 13, .busy),
        (1, 100_000, .none), (4, 65_536, .heavy), (1, 300_000, .heavy),
    ])
    func trafficDecides(rate: Int, bytes: Int, expected: DataDemand.Level) {
        var demand = DataDemand()
        for index in 0..<rate * 10 {
            let now = start + .microseconds(index * 1_000_000 / rate)
            demand.noteRequest(now: now)
            demand.noteBodies(UInt64(bytes), now: now)
        }
        #expect(demand.level(at: start + .seconds(60)) == expected)
        #expect(demand.level(at: start + .seconds(311)) == .none)
    }

    @Test(arguments: [(270_000, 300), (5_000_000, 5_000), (1_000_000_000, 86_400)])
    func largeTransfersCountLonger(bytes: Int, seconds: Int) {
        var demand = DataDemand()
        demand.noteBodies(UInt64(bytes), now: start)
        demand.noteLoss(now: start)
        #expect(demand.level(at: start + .seconds(seconds - 1)) == .heavy && demand.level(at: start + .seconds(seconds)) == .none)
    }

    /// How many connections these misses open, if none is ever used.
    private func opened(by misses: Int, _ demand: inout DataDemand, at now: Instant) -> Int {
        var unused = 0
        for _ in 0..<misses where demand.missOpensConnection(unused: unused, now: now) { unused += 1 }
        return unused
    }

    @Test(arguments: [(100, 0, 100, 4), (100, 3_000_000, 100, 8), (100, 0, 400, 17), (2_000, 0, 100, 100), (1, 9_000_000, 100, 100)])
    func unusedConnectionsStopMore(requests: Int, bytes: Int, misses: Int, expected: Int) {
        var demand = DataDemand()
        for _ in 0..<requests { demand.noteRequest(now: start) }
        demand.noteBodies(UInt64(bytes), now: start)
        let count = opened(by: misses, &demand, at: start)
        #expect(count == expected)
    }

    /// A load balancer's steady requests, and a page load now and then.
    @Test(arguments: [(1, 100), (2, 100), (5, 0)])
    func onlyLastingMissesOpenConnectionsBesideUnusedOnes(secondsApart: Int, openedAtLast: Int) {
        var demand = DataDemand()
        var count = 0
        for burst in 0..<10 {
            let now = start + .seconds(burst * secondsApart)
            count = 0
            for _ in 0..<100 {
                demand.noteRequest(now: now)
                if demand.missOpensConnection(unused: 8, now: now) { count += 1 }
            }
        }
        #expect(count == openedAtLast)
    }

    @Test(arguments: [(1_999, DataDemand.Level.busy), (2_000, .heavy)])
    func aCrowdGetsTheLargeBudgetForItsShortcuts(requests: Int, budget: DataDemand.Level) {
        var demand = DataDemand()
        for _ in 0..<requests { demand.noteRequest(now: start) }
        #expect(demand.level(at: start) == .busy && demand.budgetLevel(at: start) == budget)
        #expect(demand.budgetLevel(at: start + .seconds(60)) == .none)
    }

    @Test func everyMissOpensOneWhilePacketsAreLost() {
        var demand = DataDemand()
        demand.noteLoss(now: start)
        let counts = [opened(by: 100, &demand, at: start), opened(by: 100, &demand, at: start + .seconds(300))]
        #expect(counts == [100, 4])
    }

    @Test func aStreamDoesNotShortenWhatATransferEarned() {
        var demand = DataDemand()
        demand.noteStream(now: start)
        #expect(demand.level(at: start + .seconds(119)) == .heavy && demand.level(at: start + .seconds(120)) == .none)
        demand.noteBodies(1_000_000, now: start)
        demand.noteStream(now: start)
        #expect(demand.level(at: start + .seconds(299)) == .heavy)
    }

    /// The level after so many short streams.
    private func level(after count: Int, _ demand: inout DataDemand, at now: Instant) -> DataDemand.Level {
        for _ in 0..<count {
            demand.noteStream(now: now)
            demand.note(StreamExtent(bytes: 262_143, age: .milliseconds(1_999)), now: now)
        }
        return demand.level(at: now)
    }

    /// A long stream counts until sixteen short ones have followed, and a large one for five minutes.
    @Test(arguments: [(0, 2_000, DataDemand.Level.none), (262_144, 1, .heavy)])
    func shortStreamsInARowNeedNoConnections(bytes: Int, milliseconds: Int, afterSixteenMore: DataDemand.Level) {
        var demand = DataDemand()
        var levels = [15, 1, 1_000].map { level(after: $0, &demand, at: start) }
        demand.note(StreamExtent(bytes: UInt64(bytes), age: .milliseconds(milliseconds)), now: start)
        levels += [0, 15, 1].map { level(after: $0, &demand, at: start) }
        levels += [299, 300].map { level(after: 1, &demand, at: start + .seconds($0)) }
        #expect(levels == [.heavy, .none, .none, .heavy, .heavy, afterSixteenMore, afterSixteenMore, .none])
    }

    @Test(arguments: [
        (0, DataDemand.Level.none, 0, 0), (511, .busy, 0, 1), (400, .busy, 4, 10), (400, .busy, 14, 0), (600, .busy, 0, 0),
        (600, .heavy, 3, 424), (2_000, .heavy, 1, 0), (2_000, .heavy, 0, 1),
    ])
    func budgetIsShared(count: Int, level: DataDemand.Level, own: Int, room: Int) {
        let budget = IdleBudget()
        budget.count = count
        #expect(budget.room(for: level, own: own) == room)
    }

    @Test func poolOpensNoMoreThanAllowed() {
        var machine = DataPoolMachine(seed: 1)
        _ = machine.handle(.granted(DirectPoolLimits(connectionsMax: 64, idleMax: 16)), now: start)
        for _ in 0..<5 { #expect(machine.handle(.consumed, now: start, allowed: 0) == 0) }
        #expect(machine.handle(.missed, now: start, allowed: 2) == 2)
    }

    @Test(arguments: [(80, 1, true, true), (80, 0, true, false), (1, 1, true, false), (80, 1, false, false)])
    func lossCountsOnALongPathWithOverlap(milliseconds: Int, losses: Int, overlaps: Bool, expected: Bool) {
        var state = SendState()
        state.roundTrip = .milliseconds(milliseconds)
        state.losses = UInt32(losses)
        var watch = LossWatch()
        let first = watch.exchangeBegan(now: start) { state }
        if !overlaps { watch.exchangeEnded() }
        let second = watch.exchangeBegan(now: start) { state }
        let later = watch.exchangeBegan(now: start + .seconds(2)) { overlaps ? state : nil }
        #expect(!first && second == expected && !later)
    }
}
