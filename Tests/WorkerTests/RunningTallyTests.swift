// What two workers see of each other's counts, during a turn and after it.

import PikoBase
import PikoMemory
import PikoReactor
import Testing

@testable import PikoWorker

struct RunningTallyTests {
    let loop: Loop
    let region = AgentRegion(formatting: SharedRegion(privateBytes: AgentRegion.byteCount(slots: 64, slabs: 2)), slots: 64, slabs: 2)
    let one: RunningTally
    let other: RunningTally

    init() throws {
        loop = try Loop(backend: .epoll)
        one = RunningTally(loop, region, slab: 0)
        other = RunningTally(loop, region, slab: 1)
    }

    func agents(_ count: UInt64) -> [AgentPlace] { (1...count).compactMap { region.claim(7, agent: $0 << 32, worker: 1) } }

    func serve(_ place: AgentPlace, at tally: RunningTally) throws {
        tally.chosen(place, turns: try #require(tally.load(place)).turns + 1, isSent: false)
        tally.add(1, to: place)
    }

    @Test func onlyTheEndOfATurnWritesSharedMemory() throws {
        let places = agents(3)
        let before = places.map(region.load)
        for place in places + places { try serve(place, at: one) }
        one.add(-1, to: places[0])
        #expect(places.map(region.load) == before)
        let seen = places.map(one.load)
        #expect(seen.map { $0?.running } == [1, 2, 2])
        #expect(seen.map { $0?.turns } == [2, 2, 2])
        loop.runTurn(until: loop.now)
        #expect(places.map(other.load) == seen)
        #expect(places.map(one.load) == seen)
    }

    @Test(arguments: [1, 8, 9, 40] as [UInt64]) func noCountIsLost(count: UInt64) throws {
        let places = agents(count)
        for place in places + places { for tally in [one, other] { try serve(place, at: tally) } }
        loop.runTurn(until: loop.now)
        #expect(places.allSatisfy { region.load($0)?.running == 4 && region.load($0)?.turns == 4 })
        for place in places + places { one.add(-1, to: place) }
        loop.runTurn(until: loop.now)
        region.clear(slab: 1, worker: 2)
        #expect(places.allSatisfy { region.load($0)?.running == 0 })
    }

    @Test func skippedTurnsCountOnce() {
        let place = agents(1)[0]
        for tally in [one, other] { tally.chosen(place, turns: 1_000, isSent: false) }
        loop.runTurn(until: loop.now)
        #expect(region.load(place)?.turns == 1_001)
    }

    @Test func relayedRequestsAreMarkedAtTheEndOfTheTurn() {
        let place = agents(1)[0]
        let before = region.load(place)
        for turns: UInt64 in 1...3 { one.chosen(place, turns: turns, isSent: true) }
        #expect(region.load(place) == before && one.load(place)?.running == 3)
        loop.runTurn(until: loop.now)
        #expect((0..<5).count { _ in region.takeSent(place) } == 3)
        #expect(region.load(place)?.turns == 3)
    }

    @Test func aRequestThatATaskRelaysIsMarkedInTheSameTurn() {
        final class Relay: AfterTurn {
            var body = {}
            override func run() { body() }
        }
        let (place, relay) = (agents(1)[0], Relay())
        relay.body = { one.chosen(place, turns: 1, isSent: true) }
        loop.afterTurn(relay)
        loop.runTurn(until: loop.now)
        #expect(region.takeSent(place))
        loop.runTurn(until: loop.now)
        #expect(!region.takeSent(place))
    }
}
