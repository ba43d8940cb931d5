// Runs `ServingRule` on a model of four nodes, through random starts, rebuilds, wrong keys and cuts. Gossip and pulls lag behind.

import PikoTestKit
import Testing

@testable import PikoSupervisor

private struct ModelNode {
    struct Disk {
        var level = RecordLevel.members
        var members: Set<Int> = []
        var hasRightKey = true
    }

    struct Run {
        var verdict = ServingRule.Verdict.open
        var announced = RecordLevel.members
        var isStarting = true
        var isEarly = true
        var hasPulled = false
        var peers: [Int: ServingRule.Peer] = [:]
        /// What the test knows: the node has heard of guards that it lacks, and has had no pull since.
        var knowsItLacksGuards = false

        var admitsVisitors: Bool { !isStarting && verdict.closure == nil }
    }

    var disk = Disk()
    /// Nil while the node is down.
    var run: Run?
}

private struct ModelCluster {
    private(set) var nodes = [ModelNode](repeating: ModelNode(), count: 4)
    private(set) var faults: [String] = []
    private(set) var closures = 0
    private(set) var openings = 0
    /// Pairs between which gossip works, but no call.
    private var cuts: Set<Set<Int>> = []

    mutating func step(_ random: inout SeededGenerator) {
        let one = Int.random(in: nodes.indices, using: &random)
        let other = (one + Int.random(in: 1..<nodes.count, using: &random)) % nodes.count
        switch Int.random(in: 0..<40, using: &random) {
        case 0: nodes[one].run = nil
        case 1, 2: nodes[one] = ModelNode(disk: ModelNode.Disk(hasRightKey: Bool.random(using: &random)), run: ModelNode.Run())
        case 3, 4: nodes[one].run = nodes[one].run ?? ModelNode.Run()
        case 5: nodes[one].disk.hasRightKey = true
        case 6: cuts.formSymmetricDifference([[one, other]])
        case 7: write(.others, at: one)
        case 8: write(.guards, at: one)
        case 9..<14: nodes[one].run?.isEarly = false
        case 14..<28: gossip(to: one, about: other)
        default: pull(to: one, from: other)
        }
        decide(at: one)
    }

    /// Afterwards, a node may be closed only if nobody has what it lacks.
    mutating func repair() {
        cuts = []
        for index in nodes.indices { nodes[index].disk.hasRightKey = true }
        for _ in 0..<4 {
            for one in nodes.indices {
                for other in nodes.indices where other != one {
                    gossip(to: one, about: other)
                    pull(to: one, from: other)
                    decide(at: one)
                }
            }
        }
        let available = nodes.compactMap { $0.run?.announced }.max() ?? .members
        let lacked = nodes.compactMap { $0.run?.verdict.closure?.lacking }
        if lacked.contains(where: { $0 <= available }) { faults.append("a node stays closed although it has the key") }
    }

    private mutating func write(_ level: RecordLevel, at index: Int) {
        guard nodes[index].run?.admitsVisitors == true else { return }
        nodes[index].disk.level = max(nodes[index].disk.level, level)
    }

    /// A peer appears before its announcement does.
    private mutating func gossip(to one: Int, about other: Int) {
        guard let theirs = nodes[other].run else {
            nodes[one].run?.peers[other] = nil
            return
        }
        if nodes[one].run?.peers[other] == nil {
            nodes[one].run?.peers[other] = ServingRule.Peer(name: "\(other)", pull: .pending, announcement: .pending)
        } else {
            nodes[one].run?.peers[other]?.announcement = .holds(theirs.announced)
        }
    }

    private func outcome(ofPullTo one: Int, from other: Int) -> ServingRule.Pull {
        guard let theirs = nodes[other].run, !cuts.contains([one, other]) else { return .failed }
        if nodes[one].disk.hasRightKey != nodes[other].disk.hasRightKey { return .otherKeys }
        return theirs.verdict.closure == nil ? .done : .failed
    }

    private mutating func pull(to one: Int, from other: Int) {
        guard nodes[one].run?.peers[other] != nil else { return }
        let outcome = outcome(ofPullTo: one, from: other)
        nodes[one].run?.peers[other]?.pull = outcome
        guard outcome == .done else { return }
        let theirs = nodes[other].disk
        nodes[one].run?.hasPulled = true
        nodes[one].disk.level = max(nodes[one].disk.level, theirs.level)
        nodes[one].disk.members.formUnion(theirs.members)
        if theirs.level == .guards { nodes[one].run?.knowsItLacksGuards = false }
    }

    /// Does what `RecordsFeature` and `Membership` do, and checks both promises.
    private mutating func decide(at index: Int) {
        guard var run = nodes[index].run else { return }
        let disk = nodes[index].disk
        let peers = run.peers.sorted { $0.key < $1.key }.map(\.value)
        let facts = ServingRule.Facts(
            held: disk.level, peers: peers, hasTwoMembers: disk.members.count >= 2, hasPulled: run.hasPulled, isStarting: run.isStarting,
            hasLastingFolder: true, isEarly: run.isEarly, hasDomain: true, isEmpty: disk.level == .members && disk.members.isEmpty)
        let hasShared = disk.members.count >= 2 || run.hasPulled && run.admitsVisitors
        let wasClosed = run.verdict.closure != nil
        run.verdict = ServingRule.verdict(facts, after: run.verdict)
        run.announced = ServingRule.announcement(facts, run.verdict)
        if run.verdict == .open {
            run.isStarting = false
            nodes[index].disk.members.insert(index)
        }

        let isClosed = run.verdict.closure != nil
        if isClosed, !wasClosed { closures += 1 }
        if wasClosed, !isClosed { openings += 1 }
        if hasShared, isClosed, !wasClosed { faults.append("node \(index) has shared records, but a peer has closed it") }
        let isSettled = peers.allSatisfy { $0.pull != .pending && $0.announcement != .pending }
        let hearsOfGuards = peers.contains { $0.pull.hasFailed && $0.announcement == .holds(.guards) }
        if isSettled, hearsOfGuards, disk.level != .guards { run.knowsItLacksGuards = true }
        if run.knowsItLacksGuards, !run.hasPulled, disk.members.count < 2, run.admitsVisitors {
            faults.append("node \(index) admits visitors, although it has heard of guards that it lacks")
        }
        nodes[index].run = run
    }
}

@Suite struct ServingSimulationTests {
    @Test func onlyNodesThatHaveNeverSharedRecordsClose() {
        var closures = 0
        var openings = 0
        for seed in 0..<Rounds.of(400) {
            var random = SeededGenerator(seed: UInt64(seed))
            var cluster = ModelCluster()
            for _ in 0..<500 { cluster.step(&random) }
            cluster.repair()
            #expect(cluster.faults.first == nil, "seed \(seed)")
            closures += cluster.closures
            openings += cluster.openings
        }
        // Otherwise the histories would prove nothing.
        #expect(closures >= 20)
        #expect(openings >= 10)
    }
}
