// When a node that may lack its cluster's records serves, for every combination of the facts.

import Testing

@testable import PikoSupervisor

@Suite struct ServingRuleTests {
    private typealias Facts = ServingRule.Facts
    private typealias Peer = ServingRule.Peer
    private typealias Verdict = ServingRule.Verdict
    private typealias Flag = WritableKeyPath<Facts, Bool>

    private let closingFlags: [Flag] = [\.hasTwoMembers, \.hasPulled, \.isStarting, \.hasLastingFolder]
    private let otherFlags: [Flag] = [\.hasOwners, \.awaitsPromisedCopy, \.awaitsJoin, \.isEarly, \.isEmpty]
    private let silent = "10.0.0.2:8003"

    private func closed(_ level: RecordLevel, by peer: String = "a", _ obstacle: ServingRule.Obstacle = .otherKeys) -> Verdict {
        .closed(ServingRule.Closure(lacking: level, peer: peer, obstacle: obstacle))
    }

    private func peer(_ name: String, _ pull: ServingRule.Pull, _ announcement: ServingRule.Announcement) -> Peer {
        Peer(name: name, pull: pull, announcement: announcement)
    }

    private func allPeers(named name: String) -> [Peer] {
        let announcements: [ServingRule.Announcement] = [.pending] + RecordLevel.allCases.map { .holds($0) }
        return ServingRule.Pull.allCases.flatMap { pull in announcements.map { peer(name, pull, $0) } }
    }

    private func allFacts(varying flags: [Flag], peers: [Peer], silentAddress: String? = nil) -> [Facts] {
        var all = [RecordLevel.members, .others, .guards].map { Facts(held: $0, peers: peers, silentAddress: silentAddress) }
        for flag in flags {
            all += all.map { facts in
                var changed = facts
                changed[keyPath: flag] = true
                return changed
            }
        }
        return all
    }

    /// The table in docs/dev/records.md, row by row. Nil unless the node is closed.
    private func lackedLevel(_ facts: Facts, before: RecordLevel?) -> RecordLevel? {
        if let before {
            let pulled = facts.peers.filter { $0.pull == .done }.map(\.announcement)
            let isSupplied = facts.held >= before && pulled.contains { $0.level ?? .members >= before }
            if !isSupplied { return before }
        }
        if facts.hasTwoMembers || !facts.isStarting && facts.hasPulled { return nil }
        let others = facts.peers.filter { $0.pull != .done }
        if others.contains(where: { $0.pull == .pending || $0.announcement == .pending }) { return nil }
        let own = facts.hasOwners ? .guards : facts.held
        if let highest = others.compactMap(\.announcement.level).max(), highest > own { return min(highest, .guards) }
        return nil
    }

    private func fault(of facts: Facts, after previous: Verdict) -> String? {
        let verdict = ServingRule.verdict(facts, after: previous)
        if verdict.closure?.lacking != lackedLevel(facts, before: previous.closure?.lacking) { return "differs from the table" }
        if ServingRule.verdict(facts, after: verdict).closure?.lacking != verdict.closure?.lacking { return "changes without a new fact" }
        let announced = ServingRule.announcement(facts, verdict)
        if announced > (facts.held == .guards && facts.hasTwoMembers ? .clusterGuards : facts.held) { return "announces too much" }
        if verdict.closure != nil || !facts.hasLastingFolder, announced != .members { return "could close a peer" }
        if facts.awaitsPromisedCopy { return verdict == .open || verdict == .undecided ? "serves without its promised copy" : nil }
        let isNew = facts.isStarting && facts.hasLastingFolder && facts.isEmpty && !facts.hasTwoMembers
        if isNew, facts.silentAddress != nil, verdict == .open { return "serves although a node in its list may have its rules" }
        if case .waiting = verdict, !isNew { return "waits although it is no empty node with a lasting folder" }
        let isPulling = facts.peers.contains { $0.pull == .pending }
        return verdict == .open && isPulling && !facts.hasSharedRecords ? "opens before its first pull has ended" : nil
    }

    private func check(_ all: [Facts]) {
        for previous in [.open, closed(.others), closed(.guards)] {
            guard let facts = all.first(where: { fault(of: $0, after: previous) != nil }) else { continue }
            Issue.record("\(fault(of: facts, after: previous) ?? ""): \(facts) after \(previous)")
        }
    }

    @Test func everyCombinationWithUpToOnePeer() {
        for peers in [[]] + allPeers(named: "a").map({ [$0] }) {
            for address in [nil, silent] { check(allFacts(varying: closingFlags + otherFlags, peers: peers, silentAddress: address)) }
        }
    }

    @Test func everyPairOfPeers() {
        for first in allPeers(named: "a") {
            for second in allPeers(named: "b") { check(allFacts(varying: closingFlags, peers: [first, second])) }
        }
    }

    @Test func aClosedNodeNeedsBothThePeersLevelAndItsOwn() {
        let table: [(name: String, facts: Facts, verdict: Verdict)] = [
            ("the peer has gone", Facts(), closed(.guards)),
            ("a pull from before the peer had its guard", Facts(peers: [peer("b", .done, .holds(.guards))]), closed(.guards)),
            ("a revocation at the closed node", Facts(held: .guards, peers: [peer("b", .done, .holds(.members))]), closed(.guards)),
            ("the key is right, but the port is closed", Facts(peers: [peer("a", .failed, .holds(.guards))]), closed(.guards, .noTransfer)),
            ("the key has arrived", Facts(held: .guards, peers: [peer("a", .done, .holds(.guards))]), .open),
        ]
        for row in table { #expect(ServingRule.verdict(row.facts, after: closed(.guards)) == row.verdict, "\(row.name)") }
    }

    @Test func aStartingNodeWaitsBesideAMemberThatIsTooOld() {
        let waiting = Verdict.waiting(.oldMember("n6"))
        let empty = Facts(isStarting: true, hasLastingFolder: true, isEmpty: true)
        let table: [(name: String, facts: Facts, waits: Bool)] = [
            ("it has records of its own", Facts(held: .guards, hasTwoMembers: true, isStarting: true, oldMember: "n6"), true),
            ("it has no cluster key", Facts(oldMember: "n6"), true),
            ("it has pulled only from an empty node", Facts(hasPulled: true, isStarting: true, isEmpty: true, oldMember: "n6"), true),
            ("it has pulled from a member", Facts(hasTwoMembers: true, hasPulled: true, isStarting: true, oldMember: "n6"), false),
            ("the member has stopped", Facts(held: .guards, hasTwoMembers: true, isStarting: true), false),
            ("the member has stopped, and the node is empty", empty, true),
        ]
        for row in table { #expect(ServingRule.verdict(row.facts, after: waiting) == (row.waits ? waiting : .open), "\(row.name)") }
        #expect(ServingRule.announcement(Facts(held: .guards, hasLastingFolder: true), waiting) == .members)

        let state = ServingState.decide(ServingState.Facts(verdict: waiting, isCatchingUp: true), after: ServingState())
        #expect(!state.isReady && state.closesEndpoints && !state.admitsAgents)
    }

    @Test func theClosureNamesThePeerThatHoldsMost() {
        let facts = Facts(peers: [peer("a", .otherKeys, .holds(.others)), peer("b", .failed, .holds(.guards))])
        #expect(ServingRule.verdict(facts, after: .open) == closed(.guards, by: "b", .noTransfer))
    }

    @Test func onlyAClusterClosesANodeWithOwnersOrGuards() {
        for facts in [Facts(held: .others, hasOwners: true), Facts(held: .guards)] {
            var facts = facts
            facts.peers = [peer("a", .otherKeys, .holds(.guards))]
            #expect(ServingRule.verdict(facts, after: .open) == .open)
            facts.peers = [peer("a", .otherKeys, .holds(.clusterGuards))]
            #expect(ServingRule.verdict(facts, after: .open) == closed(.guards))
        }
        #expect(ServingRule.announcement(Facts(held: .guards, hasTwoMembers: true, hasLastingFolder: true), .open) == .clusterGuards)
        #expect(ServingRule.announcement(Facts(held: .others, hasOwners: true, hasLastingFolder: true), .open) == .others)
    }

    @Test func anEmptyNodeWaitsAtItsStart() {
        let empty = peer("b", .done, .holds(.members))
        let table: [(name: String, facts: Facts, verdict: Verdict)] = [
            ("the first node", Facts(isEarly: true), .open),
            ("a join has begun", Facts(silentAddress: silent, isEarly: true), .waiting(.searching)),
            ("nobody answers", Facts(silentAddress: silent), .waiting(.noAnswer(from: silent))),
            ("only an empty node answers", Facts(peers: [empty], silentAddress: silent), .waiting(.noAnswer(from: silent))),
            ("nobody answers a member", Facts(hasTwoMembers: true, silentAddress: silent), .open),
            ("two empty nodes meet first", Facts(peers: [empty], isEarly: true), .waiting(.searching)),
            ("a slow third node", Facts(peers: [peer("a", .pending, .pending), empty]), .waiting(.searching)),
            ("all nodes are new", Facts(peers: [empty]), .open),
            ("one of them has other keys", Facts(peers: [peer("a", .otherKeys, .holds(.members))]), .open),
            ("a promised copy is on its way", Facts(awaitsPromisedCopy: true, awaitsJoin: true), .waiting(.searching)),
            ("nobody has it", Facts(peers: [empty], awaitsPromisedCopy: true), .waiting(.promisedCopy(.noTransfer))),
            (
                "its key is missing", Facts(peers: [peer("a", .otherKeys, .holds(.members))], awaitsPromisedCopy: true),
                .waiting(.promisedCopy(.otherKeys))
            ),
        ]
        for row in table {
            var facts = row.facts
            facts.isStarting = true
            facts.hasLastingFolder = true
            facts.isEmpty = true
            #expect(ServingRule.verdict(facts, after: .open) == row.verdict, "\(row.name)")
        }
    }
}
