// Who has answered at the addresses that a node was told to join.

import PikoBase
import Testing

@testable import PikoGossip

@Suite struct JoinListTests {
    private static func floating(_ index: Int) -> GossipAddress { GossipAddress("192.0.2.\(index):8003") }

    private func cluster(of count: Int, keys: [[UInt8]] = []) -> Talk {
        var talk = Talk(count, keys: keys)
        for index in 0..<count { talk.floating[Self.floating(index)] = index }
        return talk
    }

    @Test(arguments: [[], [MachineTests.key]] as [[[UInt8]]])
    func anAnswerCountsForTheAddressThatWasAsked(_ keys: [[UInt8]]) {
        var talk = cluster(of: 3, keys: keys)
        let list = (0..<3).map(Self.floating)
        talk.give(0, .join(list))
        #expect(list.map(talk.machines[0].livingNode) == ["n0", "n1", "n2"])
    }

    @Test func nobodyAnswersForANodeThatIsDown() {
        var talk = cluster(of: 4)
        talk.passes = { from, to in from != 2 && to != 2 }
        let list = (0..<3).map(Self.floating)
        // The last node is not in the list.
        for index in [0, 1, 3] { talk.give(index, .join(list)) }
        talk.pass(.seconds(12))
        #expect(talk.machines[0].knownNodes == 3)
        #expect(list.map(talk.machines[0].livingNode) == ["n0", "n1", nil])
    }

    @Test func twoAddressesMayLeadToOneNode() {
        var talk = cluster(of: 2)
        talk.floating[Self.floating(9)] = 1
        let list = [Self.floating(1), Self.floating(9)]
        talk.give(0, .join(list))
        #expect(list.map(talk.machines[0].livingNode) == ["n1", "n1"])
    }

    @Test func everyLookUpAsksFurtherAddresses() {
        var talk = cluster(of: 20)
        let list = (0..<20).map(Self.floating)
        for _ in 0..<3 { talk.give(0, .join(list)) }
        #expect(list.map(talk.machines[0].livingNode) == (0..<20).map { "n\($0)" })
    }

    @Test func anAnswerToAnEarlierLifeDoesNotCount() throws {
        var talk = cluster(of: 2)
        talk.give(0, .join([Self.floating(1)]))
        let welcome = try #require(talk.sent.first { $0.from == 1 })
        talk.add(GossipConfiguration(), id: "n0", incarnation: 2)
        talk.passes = { _, _ in false }
        talk.give(2, .join([Self.floating(1)]))
        talk.give(2, .packet(welcome.bytes, from: Self.floating(1)))
        #expect(talk.machines[2].livingNode(at: Self.floating(1)) == nil)
    }
}
