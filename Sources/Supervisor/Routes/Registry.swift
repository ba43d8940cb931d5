// Who serves which endpoint: the node's routing table, kept by what workers register and by what gossip learns of other nodes. Workers
// ask it, and are told when what they know is out of date; gossip hears of this node's endpoints by `localCountChanged`.

import PikoBase
import PikoConfig
import PikoControl
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// The routing table, and who is told of it.
final class Registry {
    var routes: RoutingTable
    let processes: ProcessTable
    private let loop: Loop
    private let counters: Counters
    /// This node's name in the cluster. Set before the first worker starts.
    var nodeID = ""
    /// When gossip began to call each node unreachable. Forgotten nodes stay here for a while.
    private(set) var unreachableSince: [String: Instant] = [:]
    /// How long a request waits for an agent that left: its name is taken for as long.
    private var reconnectWait = Duration.zero
    /// Told when the number of this node's listeners of an endpoint changed; 0: it has none any more.
    var localCountChanged: (_ endpoint: String, _ count: UInt32) -> Void = { _, _ in }
    /// Told when an endpoint's agents may have changed, at any node.
    var agentsChanged: (_ endpoint: String) -> Void = { _ in }
    /// Told when other nodes came, went, or have another address.
    var nodesChanged: ([RemoteNode]) -> Void = { _ in }

    init(_ loop: Loop, _ routes: RoutingTable, processes: ProcessTable, counters: Counters) {
        self.loop = loop
        self.routes = routes
        self.processes = processes
        self.counters = counters
    }

    func configure(_ config: ServerConfig) {
        routes.limits.tunnelsMax = config.upstream.tunnelsMax
        routes.findsTenants = config.proxy.infersTenant
        reconnectWait = config.proxy.reconnectWait
    }

    private var linked: [WorkerProcess] { processes.workers.filter(\.isLinked) }

    // MARK: Workers' tunnels

    /// A worker has a tunnel that wants to be found. False: it has one of that number already, and is broken.
    /// `accepted` runs before anyone hears of the tunnel, and returns the fields of the answer. `answering` may delay that answer.
    func register(
        _ process: WorkerProcess, _ tunnel: UInt64, _ endpoint: String, _ kind: TunnelKind, _ quotas: TunnelQuotas,
        accepted: () -> ControlFields = { ControlFields() }, answering: (@escaping () -> Void) -> Void = { $0() }
    ) -> Bool {
        let before = routes.localCount(endpoint)
        switch routes.register(worker: process.worker, tunnel: tunnel, endpoint: endpoint, kind: kind, quotas: quotas) {
        case .added(let version):
            var fields = accepted()
            let others = UInt64(before) + UInt64(routes.remote.listeners(of: endpoint))
            if others > 0, kind != .dataConnections { fields.set(.otherTunnels, number: others) }
            // The agent hears that it is served when every worker knows.
            tellWorkers(endpoint, version: version)
            tellCount(endpoint, before: before)
            answering { [fields] in process.link.send(.registered(tunnel: tunnel), fields: fields) }
        case .refused(let reason):
            switch reason {
            case .tableFull: counters.add(.refusedTunnels)
            case .tunnels: counters.add(.refusedQuotaTunnels)
            case .endpoints: counters.add(.refusedQuotaEndpoints)
            }
            process.link.send(.refused(tunnel: tunnel, reason: reason))
        case .duplicate: return false
        }
        return true
    }

    func unregister(_ process: WorkerProcess, _ tunnel: UInt64, _ endpoint: String) {
        let before = routes.localCount(endpoint)
        let version = routes.unregister(worker: process.worker, tunnel: tunnel, endpoint: endpoint, now: loop.now)
        if let version { tellWorkers(endpoint, version: version) }
        tellCount(endpoint, before: before)
    }

    /// Takes a worker's tunnels out of the table; how many there were.
    @discardableResult
    func remove(worker: UInt32) -> Int {
        let before = routes.endpoints(of: worker).map { ($0.text, routes.localCount($0.text)) }
        let lost = routes.remove(worker: worker, now: loop.now)
        for (endpoint, count) in before { tellCount(endpoint, before: count) }
        return lost
    }

    /// Tells every worker that what it knows of the endpoint is out of date.
    private func tellWorkers(_ endpoint: String, version: UInt64) {
        for worker in linked { worker.link.routeChanged(endpoint, version: version) }
        publish()
    }

    private func tellCount(_ endpoint: String, before: UInt32) {
        let count = routes.localCount(endpoint)
        if count != before { localCountChanged(endpoint, count) }
        if count == 0 && before == 0 { return }
        if count <= 1 { agentsChanged(endpoint) }
    }

    func publish() {
        counters.set(.connectedUpstreams, UInt64(routes.tunnelCount))
        counters.set(.registeredEndpoints, UInt64(routes.endpointCount))
    }

    /// Asks so many agents to connect to another node.
    func shed(_ count: Int) {
        let workers = linked
        let shares = RebalancePlan.share(count, over: workers.map { routes.sessions(of: $0.worker) })
        for (worker, share) in zip(workers, shares) where share > 0 { worker.link.send(.shed(count: UInt32(share))) }
    }

    // MARK: Workers' questions

    /// Says who has the endpoint, here and elsewhere.
    func answer(_ link: WorkerLink, lookup endpoint: String) {
        if let name = NameSearch.searched(endpoint) { return answer(link, endpoint, search: name) }
        let (version, entries) = routes.lookup(endpoint)
        let remote = routes.remote.lookup(endpoint)
        let isServed = !remote.isEmpty || entries.contains { $0.tunnels > 0 }
        let lost = isServed ? nil : routes.lostFor(endpoint, now: loop.now)
        // Other nodes matter even with a session here: they take what its agent can't serve. Unknown endpoints are not cached.
        if !entries.isEmpty || !remote.isEmpty || lost != nil {
            routes.remote.noteAsked(endpoint)
        }
        let milliseconds = lost.map { UInt32(clamping: $0.clampedNanoseconds / 1_000_000) }
        link.send(.routes(endpoint: endpoint, version: version, lostFor: milliseconds, entries: entries, remote: remote))
    }

    /// Answers a worker that does not know the endpoint's exact name (Control/NameSearch.swift).
    private func answer(_ link: WorkerLink, _ lookup: String, search name: String) {
        let found = routes.search(name, lostWithin: reconnectWait, now: loop.now)
        if !found.isEmpty { routes.remote.noteSearched(lookup) }
        link.send(.routes(endpoint: lookup, version: routes.lastVersion, lostFor: nil, entries: [], remote: found))
    }

    // MARK: Other nodes, as gossip tells of them

    /// Another node is there, or changed: how it is, and where its proxy port is. Workers are told at once.
    func setNode(_ id: String, status: NodeStatus, proxyAddress: SocketAddress?) {
        guard id != nodeID, !id.isEmpty, id.utf8.count <= ControlLimits.nodeBytesMax,
            routes.remote.setNode(id, status, proxyAddress), let node = routes.remote.node(id)
        else { return }
        unreachableSince[id] = status == .unreachable ? unreachableSince[id] ?? loop.now : nil
        unreachableSince = unreachableSince.filter { loop.now - $0.value < ProblemWatch.lossMemory }
        nodesChanged(routes.remote.nodes)
        for process in linked { tell(process.link, node) }
    }

    /// A node left, or has been gone for so long that it is forgotten. What it had goes with it.
    func removeNode(_ id: String) {
        let lostNode = routes.remote.node(id)?.status == .unreachable ? id : nil
        guard let changed = routes.remote.removeNode(id) else { return }
        nodesChanged(routes.remote.nodes)
        for process in linked { process.link.send(.nodeGone(id: id)) }
        for (endpoint, isLeft) in changed { remoteChanged(endpoint, isLost: !isLeft, with: lostNode) }
    }

    /// So many agents listen on the endpoint at that node; 0: none any more.
    func setRemote(_ endpoint: String, node id: String, count: UInt32) {
        guard id != nodeID, !id.isEmpty, id.utf8.count <= ControlLimits.nodeBytesMax,
            !endpoint.isEmpty, endpoint.utf8.count <= ControlLimits.endpointBytesMax
        else { return }
        switch routes.remote.set(endpoint, node: id, count: count) {
        case .nothing: break
        case .changed: remoteChanged(endpoint, isLost: false)
        case .lost: remoteChanged(endpoint, isLost: true)
        }
    }

    private func remoteChanged(_ endpoint: String, isLost: Bool, with node: String? = nil) {
        if isLost { routes.noteRemoteLoss(endpoint, now: loop.now, with: node) }
        agentsChanged(endpoint)
        let version = routes.noteRemoteChange()
        // In a large cluster most endpoints are of no interest here; a worker that has not asked for one has nothing to forget.
        guard routes.remote.mustTell(endpoint) else { return }
        for process in linked { process.link.routeChanged(endpoint, version: version) }
    }

    /// Tells a worker that has just come of every other node.
    func tellNodes(_ link: WorkerLink) {
        for node in routes.remote.nodes { tell(link, node) }
    }

    private func tell(_ link: WorkerLink, _ node: RemoteNode) {
        guard let status = node.status else { return }
        let address = node.proxyAddress.flatMap { PeerAddress(encoded: $0.encoded.span) } ?? .none
        link.send(.node(id: node.id, status: status, proxy: address))
    }
}
