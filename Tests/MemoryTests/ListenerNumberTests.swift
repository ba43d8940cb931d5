// The numbers that tell replicas apart, for agents that check visitors.

import Testing

@testable import PikoMemory

@Suite struct ListenerNumberTests {
    private static let key: UInt64 = 0x1234_5678_9abc
    private static let agent: UInt64 = 0xabcd_0000_0001

    private let memory = SharedRegion(privateBytes: AgentRegion.byteCount(slots: 1, slabs: 2))
    private let region: AgentRegion

    init() { region = AgentRegion(formatting: memory, slots: 1, slabs: 2) }

    private func offered(_ index: Int) -> AgentTraits {
        let name = Array("listener \(index)".utf8)
        return AgentTraits.listener(name.span).union(.carriesGRPC)
    }

    private func isMarked(_ traits: AgentTraits) -> Bool { traits.slotForm >> 18 == 0x3fff }

    /// The expected share is 256 × 255 / 2 / 2²², or 0.8 %.
    @Test func replicasRarelyCollide() {
        let collisions = (0..<200).count { deploy in
            Set((0..<256).map { offered(deploy * 256 + $0).listener }).count < 256
        }
        #expect(collisions <= 6)
    }

    @Test func noNameLooksLikeTheTrait() {
        #expect(!(0..<100_000).contains { isMarked(offered($0)) })
    }

    @Test func theTableKeepsTheNumberBesideTheTrait() throws {
        let traits = offered(1).union(.checksVisitors)
        #expect(traits.checksVisitors && isMarked(traits))

        let place = try #require(region.claim(Self.key, agent: Self.agent, worker: 1, traits))
        region.open(place)
        region.begin(place, slab: 1)
        #expect(region.load(place)?.traits == traits)
        region.clear(slab: 1, worker: 1)
        #expect(region.lastTraits(Self.key, agent: Self.agent) == traits)
    }
}
