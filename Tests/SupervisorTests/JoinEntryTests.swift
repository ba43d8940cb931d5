// When an entry of `cluster.join` has answered.

import PikoReactor
import Testing

@testable import PikoSupervisor

@Suite struct JoinEntryTests {
    private func silence(of resolved: [String], answered: [String], text: String = "nodes:7") -> String? {
        let addresses = { (texts: [String]) in texts.compactMap { SocketAddress(address: $0, port: 7) } }
        return JoinEntry(text: text, addresses: addresses(resolved)).silence(hasAnswered: addresses(answered).contains)
    }

    @Test func everyAddressMustAnswer() {
        #expect(silence(of: ["10.0.0.1"], answered: [], text: "10.0.0.1:7") == "10.0.0.1:7")
        #expect(silence(of: ["10.0.0.1", "10.0.0.2"], answered: ["10.0.0.1"]) == "nodes:7 (10.0.0.2:7)")
        #expect(silence(of: ["10.0.0.1", "10.0.0.2"], answered: ["10.0.0.1", "10.0.0.2"]) == nil)
    }

    @Test func aNameWithoutAnAddressHasNotAnswered() {
        #expect(silence(of: [], answered: ["10.0.0.1"]) == "nodes:7 (no address)")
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
