// When an entry of `cluster.join` has answered.

import PikoReactor
import Testing

@testable import PikoSupervisor

@Suite struct JoinEntryTests {
    private func silence(of resolved: [String]?, answered: [String], text: String = "nodes:7") -> String? {
        let addresses = { (texts: [String]) in texts.compactMap { SocketAddress(address: $0, port: 7) } }
        return JoinEntry(text: text, addresses: resolved.map(addresses)).silence(hasAnswered: addresses(answered).contains)
    }

    @Test func everyAddressMustAnswer() {
        #expect(silence(of: ["10.0.0.1"], answered: [], text: "10.0.0.1:7") == "10.0.0.1:7")
        #expect(silence(of: ["10.0.0.1", "10.0.0.2"], answered: ["10.0.0.1"]) == "nodes:7 (10.0.0.2:7)")
        #expect(silence(of: ["10.0.0.1", "10.0.0.2"], answered: ["10.0.0.1", "10.0.0.2"]) == nil)
    }

    @Test func aNameWithoutAnAddressHasNotAnswered() {
        #expect(silence(of: nil, answered: ["10.0.0.1"]) == "nodes:7 (no address)")
    }

    private func candidates(_ resolved: [String], host: String = "gw1", bound: String = "10.0.0.1:7") -> [String] {
        let addresses = resolved.compactMap { SocketAddress(text: $0) }
        return JoinEntry.candidates(among: addresses, of: host, boundTo: SocketAddress(text: bound)).map(\.description)
    }

    @Test(arguments: ["10.0.0.1:7", "0.0.0.0:7", "[fd00::1]:7"])
    func aNamesLoopbackAddressStandsForThisNode(bound: String) {
        #expect(candidates(["127.0.1.1:7", "[::1]:7"], bound: bound) == [])
        #expect(silence(of: [], answered: []) == nil)
        #expect(candidates(["127.0.1.1:7", "[fd00::2]:7"], bound: bound) == ["[fd00::2]:7"])
        #expect(candidates(["[::1]:7", "10.0.0.2:7"], bound: bound) == ["10.0.0.2:7"])
    }

    @Test func otherLoopbackAddressesMayBeOtherNodes() {
        #expect(candidates(["127.0.1.1:8"]) == ["127.0.1.1:8"])
        #expect(candidates(["127.0.1.1:7"], host: "127.0.1.1") == ["127.0.1.1:7"])
        #expect(candidates(["127.0.1.1:7"], bound: "127.0.0.1:7") == ["127.0.1.1:7"])
    }

    @Test func oneFamilyIsEnoughIfItListsEveryNode() {
        let both = ["10.0.0.1", "10.0.0.2", "fd00::1", "fd00::2"]
        #expect(silence(of: both, answered: ["10.0.0.1", "10.0.0.2"]) == nil)
        #expect(silence(of: both, answered: ["fd00::1", "fd00::2"]) == nil)
        #expect(silence(of: both, answered: ["10.0.0.1", "fd00::1"]) == "nodes:7 (10.0.0.2:7)")
        #expect(silence(of: both, answered: ["fd00::1"]) == "nodes:7 ([fd00::2]:7)")
        #expect(silence(of: ["10.0.0.1", "10.0.0.2", "fd00::1"], answered: ["10.0.0.1", "fd00::1"]) == "nodes:7 (10.0.0.2:7)")
    }
}
