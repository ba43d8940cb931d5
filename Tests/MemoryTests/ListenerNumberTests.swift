// The numbers that tell replicas apart, for agents that check visitors, and what a worker of 0.11.0 reads of them.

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

    /// How 0.11.0 finds the trait.
    private func isMarked(_ traits: AgentTraits) -> Bool { traits.shortForm >> 18 == 0x3fff }

    /// The expected share is 256 × 255 / 2 / 2²², or 0.8 %.
    @Test func replicasRarelyCollide() {
        region.allowsFullListeners = true
        let collisions = (0..<200).count { deploy in
            Set((0..<256).map { region.checkingVisitors(offered(deploy * 256 + $0)).listener }).count < 256
        }
        #expect(collisions <= 6)
    }

    @Test func noNameLooksLikeTheTrait() {
        #expect(!(0..<100_000).contains { isMarked(offered($0)) })
    }

    @Test(arguments: [false, true])
    func theTableKeepsBothForms(allowsFull: Bool) throws {
        region.allowsFullListeners = allowsFull
        let traits = region.checkingVisitors(offered(1))
        #expect(traits.checksVisitors && isMarked(traits))
        #expect((traits.listener == offered(1).listener) == allowsFull)
        #expect(AgentTraits.isSameListener(traits.listener, offered(1).listener))

        let place = try #require(region.claim(Self.key, agent: Self.agent, worker: 1, traits))
        region.open(place)
        region.begin(place, slab: 1)
        #expect(region.load(place)?.traits == traits)
        region.clear(slab: 1, worker: 1)
        #expect(region.lastTraits(Self.key, agent: Self.agent) == traits)
    }

    @Test func aSlotOfAnOlderWorkerHasTheShortNumber() throws {
        region.allowsFullListeners = true
        region.free(try #require(region.claim(Self.key, agent: Self.agent, worker: 1, region.checkingVisitors(offered(1)))))

        let short = region.checkingVisitors(offered(2)).shortForm
        let place = try #require(region.claim(Self.key, agent: 7 << 32, worker: 1, AgentTraits(rawValue: UInt64(short))))
        region.open(place)
        let found = try #require(region.load(place)?.traits)
        #expect(found.checksVisitors && found.listener == short >> 10)
    }

    @Test func fullNumbersMatchOnlyThemselves() {
        #expect(!AgentTraits.isSameListener(0x107, 0x207))
        #expect(!AgentTraits.isSameListener(0x3f_ff08, 0x207))
        #expect(!AgentTraits.isSameListener(0x3f_ff00, 0))
    }
}
