// When a starting node without records may serve.

import Testing

@testable import PikoSupervisor

@Suite struct FirstCopyWaitTests {
    private typealias Facts = FirstCopyWait.Facts
    private typealias Peers = [String: FirstCopyWait.Pull]

    @Test func theFactsDecide() {
        let table: [(name: String, facts: Facts, reason: FirstCopyWait.Reason?)] = [
            ("the first node", Facts(hasDomain: true, isEarly: true), nil),
            ("a domain and other keys", Facts(hasDomain: true, peers: ["a": .otherKeys]), .otherKeys),
            ("no key", Facts(lacksKey: true, peers: ["a": .otherKeys]), .otherKeys),
            ("a new key without a domain", Facts(peers: ["a": .otherKeys]), nil),
            ("two rebuilt nodes", Facts(lacksKey: true, peers: ["a": .otherKeys, "b": .done], hasMetMember: true), .otherKeys),
            ("they meet first", Facts(lacksKey: true, peers: ["b": .done], isEarly: true), .searching),
            ("a slow third node", Facts(lacksKey: true, peers: ["a": .pending, "b": .done]), .searching),
            ("all nodes are new", Facts(hasDomain: true, peers: ["b": .done]), nil),
            ("a cluster without a key", Facts(lacksKey: true, peers: ["a": .done], hasMetMember: true, isEarly: true), nil),
            ("a join has begun", Facts(hasDomain: true, awaitsJoin: true, isEarly: true), .searching),
            ("nobody answers", Facts(hasDomain: true, awaitsJoin: true), .noAnswer),
            ("nobody answers, without a domain", Facts(lacksKey: true, awaitsJoin: true), nil),
            ("only gossip works", Facts(hasDomain: true, peers: ["a": .failed, "b": .done]), .noTransfer),
            ("only gossip works, without a domain", Facts(lacksKey: true, peers: ["a": .failed]), nil),
            ("one member is enough", Facts(hasDomain: true, peers: ["a": .failed, "b": .done], hasMetMember: true), nil),
        ]
        for row in table {
            var wait = FirstCopyWait()
            let reason = wait.reason(row.facts)
            #expect(reason == row.reason, "\(row.name)")
        }
    }

    @Test func aRefusalLastsUntilAnotherPullSucceeds() {
        let table: [(name: String, history: [Peers], reason: FirstCopyWait.Reason?)] = [
            ("the peer stops", [["a": .otherKeys], [:]], .otherKeys),
            ("an empty peer stays", [["a": .otherKeys, "b": .done], ["b": .done]], .otherKeys),
            ("a failing peer stops", [["a": .failed], [:]], .noTransfer),
            ("the key arrives", [["a": .otherKeys], ["a": .done]], nil),
            ("the peer returns with another name", [["a": .otherKeys], [:], ["c": .done]], nil),
        ]
        for row in table {
            var wait = FirstCopyWait()
            let reasons = row.history.map { wait.reason(Facts(hasDomain: true, peers: $0)) }
            #expect(reasons[reasons.count - 1] == row.reason, "\(row.name)")
        }
    }
}
