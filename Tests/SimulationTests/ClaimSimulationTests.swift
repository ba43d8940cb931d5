// Agents of two tenants compete for hosts and ports while the cluster is split, restarted and upgraded.

import PikoBase
import PikoClusterSimulator
import PikoGossip
import PikoTestKit
import Testing

/// Each tenant has its own ports. Both may claim every host, which is the worst case.
private struct TenantRules: ClaimRules {
    func ports(of endpoint: String) -> [ClosedRange<UInt16>] { endpoint.hasPrefix("a/") ? [100...102] : [103...105] }
    func countMax(of endpoint: String) -> Int { 100 }

    func objection(to name: ClaimName, of endpoint: String, isNew: Bool) -> ClaimRefusal.Reason? {
        if case .port(let port) = name, !ports(of: endpoint)[0].contains(port) { .tenant } else { nil }
    }
}

private final class ClaimScenario {
    private struct Agent {
        let node: Int
        let endpoint: ExactName
        let name: ClaimName
    }

    private let seed: UInt64
    private let cluster: SimulatedCluster
    private let count: Int
    private var indexes: [ClaimIndex]
    private var agents: [Agent] = []
    private var grants: [Claim] = []
    /// The owners on which all nodes have agreed. Only a release may change them.
    private var settled: [ClaimName: ExactName] = [:]
    private var heard: [(node: Int, claim: Claim)] = []
    private var starts: UInt64 = 0
    private(set) var losses = 0

    init(seed: UInt64) {
        self.seed = seed
        var configuration = GossipConfiguration()
        configuration.expiry = .seconds(5)
        cluster = SimulatedCluster(configuration: configuration, seed: seed)
        cluster.conditions.loss = 50
        count = 3 + Int(seed % 3)
        indexes = Array(repeating: ClaimIndex(), count: count)
        cluster.observer = { [unowned self] node, change in
            if case .endpoint(_, let text, 1) = change, case .claim(let claim)? = GossipNote(text) { heard.append((node, claim)) }
        }
        for node in 0..<count { _ = cluster.addNode("n\(node)") }
        for node in 0..<count { start(node) }
    }

    /// The nodes' wall clocks differ by seconds.
    private func now(_ node: Int) -> UInt64 { 1_800_000_000_000 + cluster.now.nanoseconds / 1_000_000 + UInt64(node) * 1_500 }

    /// A node starts from what it has stored.
    private func start(_ node: Int) {
        let stored = indexes[node].records.values.map(\.text).sorted()
        indexes[node] = ClaimIndex()
        agents.removeAll { $0.node == node }
        starts += 1
        cluster.start(node, id: "n\(node)", incarnation: starts, join: Array(0..<count))
        for claim in stored.compactMap(Claim.init(text:)) { indexes[node].merge(claim, now: now(node)) }
        publish(node)
    }

    private func publish(_ node: Int) {
        for change in indexes[node].takeChanges() {
            if let new = change.new { cluster.handle(node, .setEndpoint(GossipNote.claim(new).text, count: 1)) }
            if let old = change.old { cluster.handle(node, .setEndpoint(GossipNote.claim(old).text, count: 0)) }
            guard change.isLoss else { continue }
            losses += 1
            agents.removeAll { $0.node == node && $0.name == change.name && $0.endpoint != change.owner }
        }
        for (name, owner) in settled { #expect(indexes[node][name]?.endpoint == owner, "seed \(seed): \(name) changed hands") }
    }

    private func run(tenths: Int) {
        for _ in 0..<tenths {
            cluster.run(for: .milliseconds(100))
            for (node, claim) in exchange(&heard, with: []) {
                indexes[node].merge(claim, now: now(node))
                publish(node)
            }
        }
    }

    private func claim(at node: Int) {
        let endpoint = "\(cluster.random.chance(500) ? "a" : "b")/e\(cluster.random.below(3))"
        let texts = ["host=h\(cluster.random.below(6)).test", "port=\(100 + cluster.random.below(6))", "port=any"]
        let request = TunnelOffer(EndpointOffer(texts[cluster.random.below(3)])!, countMax: 100, ports: [1...65_535])
        for claim in (try? indexes[node].decide(request, of: endpoint, rules: TenantRules(), blocker: nil, now: now(node))) ?? [] {
            indexes[node].merge(claim, now: now(node))
            grants.append(claim)
            agents.append(Agent(node: node, endpoint: claim.endpoint, name: claim.name))
        }
        publish(node)
    }

    private func release(at node: Int) {
        let names = indexes[node].records.keys.sorted()
        guard !names.isEmpty else { return }
        let name = names[cluster.random.below(names.count)]
        settled[name] = nil
        _ = indexes[node].release(name, now: now(node))
        publish(node)
    }

    /// One partition with everything that happens during it, and its end.
    func partition() {
        let sides = (0..<count).map { _ in cluster.random.below(3) }
        for from in 0..<count { for to in 0..<count where sides[from] != sides[to] { cluster.cut(from: from, to: to) } }
        for _ in 0..<14 {
            let node = cluster.random.below(count)
            switch cluster.random.below(10) {
            case 0: start(node)
            case 1: cluster.upgrade(node)
            case 2, 3: release(at: node)
            default: claim(at: node)
            }
            run(tenths: cluster.random.below(14))
        }
        if cluster.random.chance(300) { for node in 0..<count { start(node) } }
        cluster.heal()
        for _ in 0..<120 where indexes.contains(where: { $0.records != indexes[0].records }) { run(tenths: 5) }
        check()
    }

    private func check() {
        #expect(indexes.allSatisfy { $0.records == indexes[0].records }, "seed \(seed): the nodes disagree")
        for agent in agents { #expect(indexes[0][agent.name]?.endpoint == agent.endpoint, "seed \(seed): a loser was not told") }
        for claim in indexes[0].records.values {
            let competitors = grants.filter { $0.name == claim.name && $0.round >= claim.round }
            #expect(claim.granted == competitors.map(\.granted).min(), "seed \(seed): the older claim of \(claim.name) lost")
            #expect(TenantRules().objection(to: claim.name, of: claim.endpoint.text, isNew: false) == nil)
            settled[claim.name] = indexes[0][claim.name]?.endpoint
        }
    }
}

@Suite struct ClaimSimulationTests {
    @Test func competingClaimsEndWithOneOwner() {
        var losses = 0
        for seed in SimulationTests.seed.map({ [$0] }) ?? Array(1...UInt64(Rounds.of(15))) {
            let scenario = ClaimScenario(seed: seed)
            for _ in 0..<4 { scenario.partition() }
            losses += scenario.losses
        }
        #expect(losses > 0)
    }
}
