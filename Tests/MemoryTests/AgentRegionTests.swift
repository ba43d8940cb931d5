// How busy agents are, as workers tell each other: claims, counts, pauses, and what is left when a worker ends.
import PikoMemory
import Testing

private let endpoint = AgentRegion.key(Array("shop".utf8).span)

private func region(slots: Int = 64, slabs: Int = 3) -> AgentRegion {
    AgentRegion(formatting: SharedRegion(privateBytes: AgentRegion.byteCount(slots: slots, slabs: slabs)), slots: slots, slabs: slabs)
}

/// Numbers as agents have them: all bits count.
private func number(_ index: Int) -> UInt64 { (UInt64(index) + 1) &* 0x9e37_79b9_7f4a_7c15 }

extension AgentRegion {
    /// A session that is registered.
    fileprivate func add(_ key: UInt64, agent: UInt64, worker: UInt32) -> AgentPlace? {
        let place = claim(key, agent: agent, worker: worker)
        if let place { open(place) }
        return place
    }
}

@Suite struct AgentRegionTests {
    @Test func isPendingUntilItIsRegistered() {
        let region = region()
        let place = region.claim(endpoint, agent: number(1), worker: 4, .direct)!
        #expect(region.load(place) == AgentLoad(worker: 4, traits: [.direct, .pending]))
        region.open(place)
        #expect(region.load(place) == AgentLoad(worker: 4, traits: .direct))
    }

    @Test func findsTheAgentsOfAnEndpoint() {
        let region = region()
        let places = (0..<5).map { region.add(endpoint, agent: number($0), worker: UInt32($0))! }
        let other = region.add(endpoint &+ 1, agent: number(9), worker: 1)!
        #expect(region.places(of: endpoint) == places && region.places(of: endpoint &+ 1) == [other])
        region.free(places[1])
        #expect(region.places(of: endpoint).map(\.agent) == [0, 2, 3, 4].map(number))
        #expect(region.load(places[1]) == nil && region.load(places[2])?.worker == 2)
        // A place that another took over is not the first one's any more.
        let next = region.add(endpoint, agent: number(10), worker: 7)!
        region.begin(places[1], slab: 0)
        region.free(places[1])
        #expect(region.load(next) == AgentLoad(worker: 7))
    }

    @Test func traitsAreFoundWhileASessionMovesAndUntilItsSlotIsReused() {
        let region = region()
        let old = region.claim(endpoint, agent: number(1), worker: 1, .tcp)!
        let new = region.claim(endpoint, agent: number(1), worker: 2, [.tcp, .unhealthy])!
        region.open(new)
        region.free(old)
        #expect(region.lastTraits(endpoint, agent: number(1)) == [.tcp, .unhealthy])
        region.free(new)
        #expect(region.lastTraits(endpoint, agent: number(1))?.contains(.tcp) == true)
        for index in 2...3 { _ = region.add(endpoint, agent: number(index), worker: 1) }
        #expect(region.lastTraits(endpoint, agent: number(1)) == nil)
        #expect(region.lastTraits(endpoint, agent: number(2)) == [])
    }

    @Test func isBounded() {
        let region = region(slots: 4)
        for index in 0..<4 { #expect(region.add(endpoint, agent: number(index), worker: 1) != nil) }
        #expect(region.add(endpoint, agent: number(5), worker: 1) == nil)
    }

    @Test func countsWhatRunsInAllProcesses() {
        let region = region()
        let place = region.add(endpoint, agent: number(1), worker: 1)!
        for slab in [0, 1, 1, 2] { region.begin(place, slab: slab) }
        region.chosen(place, turns: 12)
        #expect(region.load(place) == AgentLoad(worker: 1, running: 4, turns: 12))
        region.end(place, slab: 1)
        // Nothing ends that did not begin there.
        for _ in 0..<3 { region.end(place, slab: 0) }
        #expect(region.load(place)?.running == 2)
        // What a worker had running goes with it; so do its sessions.
        region.clear(slab: 2, worker: 5)
        #expect(region.load(place)?.running == 1)
        region.clear(slab: 1, worker: 1)
        #expect(region.load(place) == nil && region.places(of: endpoint).isEmpty)
    }

    @Test func saysForWhomARequestWasSent() {
        let region = region()
        let places = (0..<2).map { region.add(endpoint, agent: number($0), worker: 1)! }
        region.chosen(places[1], turns: 7)
        region.addSent(1, to: places[1])
        #expect(region.load(places[1])?.running == 1, "on its way")
        #expect(!region.takeSent(places[0]) && region.takeSent(places[1]) && !region.takeSent(places[1]))
        region.chosen(places[1], turns: 8)
        #expect(!region.takeSent(places[1]) && region.load(places[1]) == AgentLoad(worker: 1, turns: 8))
    }

    @Test func pausesAreTwiceAsLongEachTimeAndOneRequestTries() {
        let region = region()
        let place = region.add(endpoint, agent: number(1), worker: 1)!
        #expect(region.beginTrial(place, now: 1) && !region.answered(place))
        var now: UInt64 = 100
        for wanted: UInt64 in [1, 2, 4, 8, 16, 30, 30] {
            #expect(region.failed(place, now: now) == wanted * 1_000_000_000)
            #expect(region.failed(place, now: now + 1) == nil, "another request that was there at the same time")
            now = region.load(place)!.pausedUntil
            if wanted < 30 { #expect(region.beginTrial(place, now: now)) }
        }
        let end = now
        #expect(!region.beginTrial(place, now: end - 1))
        #expect(region.beginTrial(place, now: end) && !region.beginTrial(place, now: end))
        #expect(region.answered(place) && !region.answered(place))
        #expect(region.load(place)?.pausedUntil == 0 && region.failed(place, now: 0) == 1_000_000_000)
    }

    @Test func readsOnlyWhatIsOne() {
        let memory = SharedRegion(privateBytes: AgentRegion.byteCount(slots: 8, slabs: 2))
        #expect(AgentRegion(opening: memory) == nil)
        let place = AgentRegion(formatting: memory, slots: 8, slabs: 2).add(endpoint, agent: number(1), worker: 3)!
        #expect(AgentRegion(opening: memory)?.load(place)?.worker == 3)
        #expect(AgentRegion(opening: SharedRegion(privateBytes: 8)) == nil)
    }
}
