// Runs `ServingRule` and `ServingState` on a model of four nodes, through random starts, rebuilds, wrong keys and cuts.
// Gossip and pulls lag behind.

import PikoTestKit
import Testing

@testable import PikoFeatureSeam
@testable import PikoSupervisor

private struct ModelNode {
    struct Disk {
        var level = RecordLevel.members
        var hasOwners = false
        var members: Set<Int> = []
        var hasRightKey = true
        /// Whether `cluster.join` lists all nodes, or only this one.
        var listsOthers = false
    }

    struct Run {
        var verdict = ServingRule.Verdict.open
        var state = ServingState.holdingVisitors
        var announced = RecordLevel.members
        var isStarting = true
        var isEarly = true
        var hasPulled = false
        var peers: [Int: ServingRule.Peer] = [:]
        /// What the test knows: the node has heard of guards that it lacks, and has had no pull since.
        var knowsItLacksGuards = false

        var admitsVisitors: Bool { state.visitors == .served }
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
    private(set) var waits = 0
    /// Pairs between which gossip works, but no call.
    private var cuts: Set<Set<Int>> = []

    mutating func step(_ random: inout SeededGenerator) {
        let one = Int.random(in: nodes.indices, using: &random)
        let other = (one + Int.random(in: 1..<nodes.count, using: &random)) % nodes.count
        switch Int.random(in: 0..<40, using: &random) {
        case 0: nodes[one].run = nil
        case 1, 2:
            let disk = ModelNode.Disk(hasRightKey: Bool.random(using: &random), listsOthers: one.isMultiple(of: 2))
            nodes[one] = ModelNode(disk: disk, run: ModelNode.Run())
        case 3, 4: nodes[one].run = nodes[one].run ?? ModelNode.Run()
        case 5: nodes[one].disk.hasRightKey = true
        case 6: cuts.formSymmetricDifference([[one, other]])
        case 7: write(.others, isOwner: Bool.random(using: &random), at: one)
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
        for index in nodes.indices {
            nodes[index].run = nodes[index].run ?? ModelNode.Run()
            nodes[index].run?.isEarly = false
        }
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
        let isStuck = nodes.contains { $0.run?.verdict.closure == nil && $0.run?.state.isReady != true }
        if isStuck { faults.append("a node still waits although all nodes run") }
    }

    private mutating func write(_ level: RecordLevel, isOwner: Bool = false, at index: Int) {
        guard nodes[index].run?.admitsVisitors == true else { return }
        nodes[index].disk.level = max(nodes[index].disk.level, level)
        if isOwner { nodes[index].disk.hasOwners = true }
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
        if theirs.hasOwners { nodes[one].disk.hasOwners = true }
        nodes[one].disk.members.formUnion(theirs.members)
        if theirs.level == .guards { nodes[one].run?.knowsItLacksGuards = false }
    }

    /// Does what `RecordsFeature`, `Readiness` and `Membership` do, and checks the promises.
    private mutating func decide(at index: Int) {
        guard var run = nodes[index].run else { return }
        let disk = nodes[index].disk
        let peers = run.peers.sorted { $0.key < $1.key }.map(\.value)
        let silent = nodes.indices.first { disk.listsOthers && $0 != index && run.peers[$0] == nil }
        let facts = ServingRule.Facts(
            held: disk.level, hasOwners: disk.hasOwners, peers: peers, hasTwoMembers: disk.members.count >= 2, hasPulled: run.hasPulled,
            isStarting: run.isStarting, hasLastingFolder: true, silentAddress: silent.map { "\($0)" }, isEarly: run.isEarly,
            isEmpty: disk.level == .members && disk.members.isEmpty)
        let before = run.state
        let hasShared = disk.members.count >= 2 || run.hasPulled && run.admitsVisitors
        let wasClosed = run.verdict.closure != nil
        run.verdict = ServingRule.verdict(facts, after: run.verdict)
        run.announced = ServingRule.announcement(facts, run.verdict)
        if run.verdict == .open {
            run.isStarting = false
            nodes[index].disk.members.insert(index)
        }
        let isCatchingUp = run.isStarting || run.verdict.closure != nil
        run.state = ServingState.decide(
            ServingState.Facts(verdict: run.verdict, isCatchingUp: isCatchingUp, awaitsPeers: run.isStarting), after: before)

        if case .waiting(.noAnswer) = run.verdict { waits += 1 }
        if run.verdict.mayLastLong, run.state.visitors == .queued { faults.append("node \(index) lets its visitors hang") }
        if run.state.isReady != run.admitsVisitors { faults.append("node \(index) reports the wrong readiness") }
        if before.holdsPorts, run.admitsVisitors, disk.listsOthers, disk.members.isEmpty, run.peers.count < nodes.count - 1 {
            faults.append("node \(index) begins to serve without a member's records, although a node has not answered")
        }
        let isClosed = run.verdict.closure != nil
        if isClosed, !wasClosed { closures += 1 }
        if wasClosed, !isClosed { openings += 1 }
        if hasShared, isClosed, !wasClosed { faults.append("node \(index) has shared records, but a peer has closed it") }
        let isSettled = peers.allSatisfy { $0.pull != .pending && $0.announcement != .pending }
        let highest = peers.filter(\.pull.hasFailed).compactMap(\.announcement.level).max() ?? .members
        let hearsOfGuards = highest == .clusterGuards || highest == .guards && !disk.hasOwners
        if isClosed, !wasClosed, disk.hasOwners, highest != .clusterGuards { faults.append("a single node has closed node \(index)") }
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
        var waits = 0
        for seed in 0..<Rounds.of(400) {
            var random = SeededGenerator(seed: UInt64(seed))
            var cluster = ModelCluster()
            for _ in 0..<500 { cluster.step(&random) }
            cluster.repair()
            #expect(cluster.faults.first == nil, "seed \(seed)")
            closures += cluster.closures
            openings += cluster.openings
            waits += cluster.waits
        }
        // Otherwise the histories would prove nothing.
        #expect(closures >= 20)
        #expect(openings >= 10)
        #expect(waits >= 100)
    }
}
