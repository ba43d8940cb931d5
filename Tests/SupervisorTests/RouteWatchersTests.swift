// Which workers hear of a changed route: single cases, and seeded histories against a model of the workers' caches.

import PikoBase
import PikoConfig
import PikoControl
import PikoTestKit
import Testing

@testable import PikoSupervisor

/// A supervisor's routing decisions, and workers that cache every answer that they may.
private struct ModelNode {
    /// The part of an answer that routing depends on.
    struct View: Equatable {
        var sessions: [UInt32: UInt32] = [:]
        var pools: Set<UInt32> = []
        let remote: [RemoteEntry]

        init(_ answer: RouteAnswer) {
            remote = answer.remote
            for entry in answer.entries where entry.tunnels > 0 { sessions[entry.worker] = entry.tunnels }
            if sessions.isEmpty { pools = Set(answer.entries.map(\.worker)) }
        }
    }

    static let lookupsMax = 6
    var routes = RoutingTable()
    var watchers = RouteWatchers(lookupsMax: lookupsMax)
    /// By worker and lookup. An empty view stands for a request that waits for a lost agent.
    var caches: [UInt32: [String: View]] = [:]
    var tunnels: [RegisteredTunnel] = []
    /// Who heard of the last change.
    var told: Set<UInt32> = []
    private var lastWorker: UInt32 = 0
    private var lastTunnel: UInt64 = 0
    private let now = Instant(nanoseconds: 1_000_000_000)

    init(workers: Int) {
        routes.findsTenants = true
        for _ in 0..<workers { startWorker() }
    }

    func answer(_ lookup: String) -> RouteAnswer { RouteAnswer(to: lookup, from: routes, reconnectWait: .init(.seconds(2)), now: now) }

    mutating func startWorker() {
        lastWorker += 1
        caches[lastWorker] = [:]
    }

    mutating func end(_ worker: UInt32) {
        routes.remove(worker: worker, now: now)
        watchers.workerEnded(worker)
        tunnels.removeAll { $0.worker == worker }
        caches[worker] = nil
        caches = caches.mapValues { cache in
            cache.filter { lookup, view in
                NameSearch.searched(lookup) == nil && view.sessions[worker] == nil && !view.pools.contains(worker)
            }
        }
    }

    mutating func upgrade() {
        watchers = RouteWatchers(lookupsMax: Self.lookupsMax)
        for worker in caches.keys { watchers.inherit(worker) }
    }

    mutating func ask(_ lookup: String, at worker: UInt32) {
        let answer = answer(lookup)
        let alive = Set(caches.keys)
        if let evicted = watchers.note(answer, for: worker, isAlive: { alive.contains($0) }) {
            tell(Set(evicted.workers), of: evicted.endpoint)
        }
        let mayKeep = !answer.entries.isEmpty || !answer.remote.isEmpty || answer.lostFor != nil
        caches[worker]?[lookup] = mayKeep ? View(answer) : nil
    }

    mutating func connect(_ endpoint: String, _ kind: TunnelKind = .session, at worker: UInt32) {
        let hasPool = tunnels.contains { $0.worker == worker && $0.endpoint == endpoint && $0.kind == .dataConnections }
        if kind == .dataConnections, hasPool { return }
        lastTunnel += 1
        _ = routes.register(worker: worker, tunnel: lastTunnel, endpoint: endpoint, kind: kind)
        tunnels.append(RegisteredTunnel(worker: worker, tunnel: lastTunnel, endpoint: endpoint, kind: kind))
        changed(RouteWatchers.Change(kind), endpoint)
    }

    mutating func disconnect(_ index: Int) {
        let gone = tunnels.remove(at: index)
        _ = routes.unregister(worker: gone.worker, tunnel: gone.tunnel, endpoint: gone.endpoint, now: now)
        changed(RouteWatchers.Change(gone.kind), gone.endpoint)
    }

    mutating func setRemote(_ endpoint: String, count: UInt32) {
        let change = routes.remote.set(endpoint, node: "other", count: count)
        if change == .lost { routes.noteRemoteLoss(endpoint, now: now) }
        if change != .nothing { changed(.agents, endpoint) }
    }

    private mutating func changed(_ change: RouteWatchers.Change, _ endpoint: String) {
        told = watchers.takeWorkers(for: change, of: endpoint, in: routes)
        tell(told, of: endpoint)
    }

    private mutating func tell(_ workers: Set<UInt32>, of endpoint: String) {
        for worker in workers {
            for lookup in [endpoint] + NameSearch.questions(about: endpoint) { caches[worker]?[lookup] = nil }
        }
    }
}

@Suite struct RouteWatchersTests {
    @Test func holdersHearAlwaysAndOthersOnceForEachLookup() {
        var node = ModelNode(workers: 64)
        node.ask("web", at: 9)
        node.connect("web", at: 1)
        #expect(node.told == [1], "an unknown name is not watched")
        node.ask("web", at: 2)
        node.connect("web", at: 3)
        #expect(node.told == [1, 2, 3])
        node.setRemote("web", count: 1)
        #expect(node.told == [1, 3])
    }

    @Test func dataPoolsAreNewsOnlyWithoutASession() {
        var node = ModelNode(workers: 4)
        node.connect("web", at: 1)
        node.ask("web", at: 2)
        node.connect("web", .dataConnections, at: 3)
        #expect(node.told.isEmpty)
        node.disconnect(0)
        #expect(node.told == [2])
        node.ask("web", at: 4)
        node.disconnect(0)
        #expect(node.told == [4])
    }

    @Test(arguments: [
        (" shop", "SHOP", true), (" shop", "shop", true), (" shop", "acme/Shop", true), (" shop", "shops", false),
        (" acme/shop", "acme/SHOP", true), (" acme/shop", "shop", false),
    ])
    func aSearchDependsOnSimilarNames(search: String, endpoint: String, tells: Bool) {
        var node = ModelNode(workers: 1)
        node.setRemote("acme/shoP", count: 1)
        node.ask(search, at: 1)
        node.setRemote(endpoint, count: 1)
        #expect(node.told.contains(1) == tells)
    }

    @Test func neitherAnUpgradeNorAnOverflowLeadsToBroadcasts() {
        var node = ModelNode(workers: 2)
        node.upgrade()
        node.startWorker()
        for number in 0..<100 {
            node.setRemote("e\(number)", count: 1)
            node.ask("e\(number)", at: 3)
        }
        #expect(node.watchers.evictionCount == UInt64(100 - ModelNode.lookupsMax))
        node.end(1)
        node.setRemote("web", count: 1)
        #expect(node.told == [2])
    }

    @Test func endedWorkersDoNotPileUp() {
        var node = ModelNode(workers: 1)
        node.setRemote("web", count: 1)
        for worker in UInt32(1)...100 {
            node.ask("web", at: worker)
            node.end(worker)
            node.startWorker()
        }
        #expect(node.watchers.count == 1)
    }

    @Test(arguments: UInt64(1)...20)
    func noWorkerKeepsAStaleRouteOrMissesAnAgent(seed: UInt64) throws {
        let names = ["web", "Web", "acme/web", "api", "acme/API", "db"]
        let workers = 5
        var random = SeededGenerator(seed: seed)
        var node = ModelNode(workers: workers)
        for step in 0..<500 {
            let worker = node.caches.keys.sorted()[Int.random(in: 0..<workers, using: &random)]
            let name = names[Int.random(in: names.indices, using: &random)]
            switch Int.random(in: 0..<200, using: &random) {
            case 0: node.upgrade()
            case ..<12:
                node.end(worker)
                node.startWorker()
            case ..<32: node.connect(name, at: worker)
            case ..<52: node.connect(name, .dataConnections, at: worker)
            case ..<58: node.setRemote(name, count: UInt32.random(in: 1...2, using: &random))
            case ..<70: node.setRemote(name, count: 0)
            case ..<100 where !node.tunnels.isEmpty: node.disconnect(Int.random(in: node.tunnels.indices, using: &random))
            case ..<130: node.ask(NameSearch.question(for: name), at: worker)
            default: node.ask(name, at: worker)
            }
            for (worker, cache) in node.caches {
                for (lookup, view) in cache {
                    try #require(view == ModelNode.View(node.answer(lookup)), "step \(step): '\(lookup)' at worker \(worker)")
                }
            }
            try #require(node.watchers.count <= ModelNode.lookupsMax * 2 * workers)
        }
    }
}
