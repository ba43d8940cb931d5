// Brings every node's shards of usage to every other node. A node with news says so, and the others then pull what they lack.

import PikoBase
import PikoCrypto
import PikoFeatureSeam
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// A cluster whose tenants use nothing makes no calls and writes nothing.
final class UsageExchange: NodeFeature {
    private(set) var store: UsageStore?
    let totals: UsageFile
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let cluster: () -> Cluster?
    private let run: UInt64
    private var isRunning = false
    private var peers: Set<String> = []
    /// The peers that have not heard of this node's news, and those from which this node has yet to pull.
    private var untold: Set<String> = []
    private var unpulled: Set<String> = []
    private var isCatchingUp = false
    private lazy var timer = CallbackTimer(parts.loop) { [unowned self] in tick() }

    /// News reaches the other nodes' disks within twice this time.
    private static let interval = Duration.seconds(20)
    private static let shardsCall = "usage-sheets"
    private static let newsCall = "usage-news"
    /// Like news, but the answer waits for the disk.
    private static let farewellCall = "usage-farewell"

    init(_ parts: NodeParts, lifecycle: Lifecycle, identity: NodeIdentity, totals: UsageFile, cluster: @escaping () -> Cluster?) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.totals = totals
        self.cluster = cluster
        // An upgrade keeps this key, and a start makes a new one.
        run = SHA256.hash(identity.directKey).prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }

    func start() {
        isRunning = true
        configurationChanged()
        parts.calls.serve(Self.shardsCall) { [unowned self] request, _, reply in
            store?.count()
            reply(UsageRequest.read(request).flatMap { store?.account.answer($0).bytes } ?? [])
        }
        parts.calls.serve(Self.newsCall) { [unowned self] _, peer, reply in
            reply([])
            unpulled.insert(peer)
            catchUp()
        }
        parts.calls.serve(Self.farewellCall) { [unowned self] _, peer, reply in
            pull(from: peer) { [unowned self] _ in store?.save { reply([]) } }
        }
        cluster()?.farewells.append { [unowned self] done in
            store?.count()
            let receivers = store?.account.ledger.names.isEmpty == false ? parts.records.peers : []
            Gathering.ask(receivers, { parts.calls.call($0, Self.farewellCall, [], done: $1) }, done: { _ in done() })
        }
    }

    func stop() {
        isRunning = false
        timer.cancel()
        store?.count()
        store?.save()
    }

    func configurationChanged() {
        let config = lifecycle.setup.config
        guard isRunning, store != nil || !config.cluster.gossip.secretKeys.isEmpty else { return }
        let owners = UsageOwners(config.upstream.tenants, parts.records.map, after: store?.owners)
        if let store { return store.change(owners) }
        store = UsageStore(parts, totals: totals, run: run, owners: owners)
        timer.schedule(after: Self.interval)
        recordsStateChanged()
    }

    func recordsChanged(_ keys: [RecordKey]) { if keys.contains(where: { $0.kind == .tenantFileID }) { configurationChanged() } }

    /// A new peer gets all shards. When a peer goes, some nodes may have missed its last news.
    func recordsStateChanged() {
        guard isRunning, let store else { return }
        let before = exchange(&peers, with: Set(parts.records.peers))
        unpulled.subtract(before.subtracting(peers))
        // The peers may not have noticed that this node has restarted.
        if before.isEmpty, let peer = peers.randomElement() { unpulled.insert(peer) }
        if peers != before { catchUp() }
        guard peers != before, !store.account.ledger.names.isEmpty else { return }
        tell(peers.subtracting(before))
        if !before.isSubset(of: peers) { store.hasNews = true }
    }

    func render(into metrics: inout MetricsWriter) {
        let help: StaticString = "Stored sheets of usage: one for each running node, and a few for earlier runs."
        metrics.gauge("piko_usage_sheets", help, UInt64(store?.account.ledger.names.count ?? 0))
    }

    private func tick() {
        guard let store else { return }
        timer.schedule(after: Self.interval)
        store.count()
        store.saveIfDue(now: parts.loop.now)
        tell(exchange(&store.hasNews, with: false) ? peers : untold.intersection(peers))
        catchUp()
        if mayFold, store.account.ledger.names.count > peers.count + 1 + UsageLedger.endedMax { pullAll { _ in } }
    }

    private func tell(_ receivers: Set<String>) {
        untold = untold.intersection(peers).subtracting(receivers)
        for peer in receivers {
            parts.calls.callWithRetries(peer, Self.newsCall, []) { [unowned self] in if case .failure = $0 { untold.insert(peer) } }
        }
    }

    // MARK: Pulling

    /// Peers mostly have the same shards, so pulling from one at a time transfers each shard once.
    private func catchUp(skipping failed: Set<String> = []) {
        guard isRunning, !isCatchingUp, let peer = unpulled.intersection(peers).subtracting(failed).first else { return }
        unpulled.remove(peer)
        isCatchingUp = true
        pull(from: peer) { [unowned self] result in
            isCatchingUp = false
            guard case .failure = result else { return catchUp(skipping: failed) }
            unpulled.insert(peer)
            catchUp(skipping: failed.union([peer]))
        }
    }

    /// `done` gets the peer's current run.
    private func pull(from peer: String, first: UInt64 = 0, done: @escaping (Result<UInt64, CallFailure>) -> Void) {
        guard let store else { return done(.failure(.noClusterKey)) }
        ask(peer, store.account.ledger.request(from: first)) { [unowned self] result in
            if case .success(let page) = result {
                store.merge(page.shards)
                if page.next > first { return pull(from: peer, first: page.next, done: done) }
            }
            done(result.map(\.run))
        }
    }

    func ask(_ peer: String, _ request: UsageRequest, done: @escaping (Result<UsagePage, CallFailure>) -> Void) {
        parts.calls.callWithRetries(peer, Self.shardsCall, request.bytes) { result in
            done(result.flatMap { UsagePage.read($0).map { .success($0) } ?? .failure(.failed("its answer is malformed")) })
        }
    }

    /// Gets the latest shards of all live peers. That also shows which runs have ended.
    func pullAll(done: @escaping (_ failures: [String: CallFailure]) -> Void) {
        let known = store?.account.ledger.names ?? []
        let asked = parts.records.peers
        Gathering.ask(asked, { pull(from: $0, done: $1) }) { [unowned self] (runs: Gathering<UInt64>) in
            if runs.failures.isEmpty, mayFold, asked == parts.records.peers { store?.fold(known.subtracting(runs.answers.values)) }
            done(runs.failures)
        }
    }

    /// An absent member may have later totals of a run, or may still count for it.
    private var mayFold: Bool {
        let records = parts.records
        guard records.isCaughtUp, records.syncState.unreachable.isEmpty, records.roster.isFirst(records.nodeID) else { return false }
        return records.peers.count == records.roster.live.count
    }
}
