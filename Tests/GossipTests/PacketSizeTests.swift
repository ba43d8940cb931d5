// Gossip's packets fit a VPN, and nodes with the earlier default still take part.

import PikoBase
import Testing

@testable import PikoGossip

@Suite struct PacketSizeTests {
    @Test(arguments: [1_200, 1_400]) func theLargestEntriesSpreadWithoutStreams(otherSize: Int) {
        let ids = ["a", "b"].map { String(repeating: $0, count: GossipLimits.idBytesMax) }
        var talk = Talk(0)
        var configuration = GossipConfiguration()
        configuration.keys = [[UInt8](repeating: 7, count: 32)]
        talk.add(configuration, id: ids[0], incarnation: 1)
        configuration.packetBytesMax = otherSize
        talk.add(configuration, id: ids[1], incarnation: 1)
        talk.join()
        talk.failsStreams = true

        talk.passes = { _, _ in false }
        let names = (100...GossipLimits.textBytesMax).map { String(repeating: "e", count: $0) }
        for name in names {
            for index in 0..<2 { talk.give(index, .setEndpoint(name, count: .max)) }
        }
        talk.passes = { _, _ in true }
        talk.pass(.seconds(20))

        for (index, limit) in [1_200, otherSize].enumerated() {
            #expect(talk.machines[1 - index].endpoints(of: ids[index]).count == names.count)
            let largest = talk.sent.filter { $0.from == index }.map(\.bytes.count).max() ?? 0
            #expect((limit - 199...limit).contains(largest))
        }
    }
}
