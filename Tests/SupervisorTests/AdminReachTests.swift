// Which admin addresses of other nodes a node uses.

import PikoReactor
import Testing

@testable import PikoSupervisor

@Suite struct AdminReachTests {
    @Test(arguments: [
        ("10.0.0.2:2", "10.0.0.2:3", true), ("127.0.0.1:2", "127.0.0.2:3", true), ("127.0.0.1:2", "10.0.0.1:3", true),
        ("127.0.0.1:2", "10.0.0.2:3", false), ("[::1]:2", "[fd00::2]:3", false),
    ])
    func loopbackLeadsOnlyToNodesOfThisMachine(_ admin: String, _ gossip: String, _ expected: Bool) throws {
        let (address, own) = (try #require(SocketAddress(text: admin)), try #require(SocketAddress(text: "10.0.0.1:1")))
        #expect(AdminReach.leadsToNode(address, gossip: SocketAddress(text: gossip), machine: [own]) == expected)
    }
}
