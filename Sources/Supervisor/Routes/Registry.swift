// Who serves which endpoint: the node's routing table, kept by what workers register and by what gossip learns of other nodes. Workers
// ask it, and are told when what they know is out of date; gossip hears of this node's endpoints by `localCountChanged`.

import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// The routing table, and who is told of it.
final class Registry {
    var routes: RoutingTable
    var watchers = RouteWatchers()
    let processes: ProcessTable
    private let loop: Loop
    private let counters: Counters
    /// This node's name in the cluster. Set before the first worker starts.
    var nodeID = ""
    /// When gossip began to call each node unreachable. Forgotten nodes stay here for a while.
    private(set) var unreachableSince: [String: Instant] = [:]
    /// How long a request waits for an agent that left: its name is taken for as long.
    private var reconnectWait = ReconnectWait(.zero)
    /// Told when the number of this node's listeners of an endpoint changed; 0: it has none any more.
    var localCountChanged: (_ endpoint: String, _ count: UInt32) -> Void = { _, _ in }
    /// Told when an endpoint's agents may have changed, at any node.
    var agentsChanged: (_ endpoint: String) -> Void = { _ in }
    /// The listeners of an endpoint with affinity, if it has several.
    var listeners: (_ endpoint: String) -> ListenerList? = { _ in nil }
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
    /// `accepted` runs before anyone hears of a session, and returns the fields of the answer. `answering` may delay that answer.
    func register(
        _ process: WorkerProcess, _ tunnel: UInt64, _ endpoint: String, _ kind: TunnelKind, _ quotas: TunnelQuotas,
        accepted: () -> ControlFields = { ControlFields() }, answering: (@escaping () -> Void) -> Void = { $0() }
    ) -> Bool {
        let before = routes.localCount(endpoint)
        switch routes.register(worker: process.worker, tunnel: tunnel, endpoint: endpoint, kind: kind, quotas: quotas) {
        // Nothing waits for a data pool's registration, so it gets no answer.
        case .added(let version) where kind == .dataConnections: localChanged(.dataPool, of: endpoint, version: version, before: before)
        case .added(let version):
            let others = UInt64(before) + UInt64(routes.remote.listeners(of: endpoint))
            var fields = accepted()
            if others > 0 { fields.set(.otherTunnels, number: others) }
            // The agent hears that it is served only after the workers with an outdated route have been told.
            localChanged(.agents, of: endpoint, version: version, before: before)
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
        guard let kind = routes.kind(worker: process.worker, tunnel: tunnel),
            let version = routes.unregister(worker: process.worker, tunnel: tunnel, endpoint: endpoint, now: loop.now)
        else { return }
        localChanged(RouteWatchers.Change(kind), of: endpoint, version: version, before: before)
    }

    private func localChanged(_ change: RouteWatchers.Change, of endpoint: String, version: UInt64, before: UInt32) {
        tellWorkers(change, of: endpoint, version: version)
        if change == .agents { tellCount(endpoint, before: before) }
        publish()
    }

    /// Takes a worker's tunnels out of the table; how many there were.
    @discardableResult
    func remove(worker: UInt32) -> Int {
        let before = routes.endpoints(of: worker).map { ($0.text, routes.localCount($0.text)) }
        watchers.workerEnded(worker)
        let lost = routes.remove(worker: worker, now: loop.now)
        for (endpoint, count) in before { tellCount(endpoint, before: count) }
        return lost
    }

    /// Tells the workers that depend on the endpoint's route that it is out of date.
    private func tellWorkers(_ change: RouteWatchers.Change, of endpoint: String, version: UInt64) {
        for worker in watchers.takeWorkers(for: change, of: endpoint, in: routes) {
            processes[worker]?.link.routeChanged(endpoint, version: version)
        }
    }

    /// `listeners` has another answer for the endpoint.
    func listenersChanged(_ endpoint: String) { tellWorkers(.agents, of: endpoint, version: routes.noteRemoteChange()) }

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

    /// Says who has the endpoint, here and elsewhere. `takesStranded`: see `Readiness.takesStrandedAgents`.
    func answer(_ link: WorkerLink, lookup endpoint: String, takesStranded: Bool) {
        let answer = RouteAnswer(to: endpoint, from: routes, reconnectWait: reconnectWait, now: loop.now)
        if let evicted = watchers.note(answer, for: link.worker, isAlive: { processes[$0] != nil }) {
            for worker in evicted.workers { processes[worker]?.link.routeChanged(evicted.endpoint, version: routes.lastVersion) }
        }
        var fields = ControlFields()
        if answer.wasLostInDrain { fields.set(.lostInDrain, bytes: []) }
        if takesStranded, !answer.isServed(reachableBy: routes.remote) { fields.set(.stranded, bytes: []) }
        if let list = listeners(endpoint) { fields.set(.listeners, bytes: list.bytes) }
        link.send(answer.message, fields: fields)
    }

    // MARK: Other nodes, as gossip tells of them

    /// Another node is there, or changed: how it is, and where its proxy port is. Workers are told at once.
    func setNode(_ id: String, status: NodeStatus, proxyAddress: SocketAddress?) {
        guard id != nodeID, !id.isEmpty, id.utf8.count <= ControlLimits.nodeBytesMax,
            routes.remote.setNode(id, status, proxyAddress), let node = routes.remote.node(id)
        else { return }
        unreachableSince[id] = status == .unreachable ? unreachableSince[id] ?? loop.now : nil
        unreachableSince = unreachableSince.filter { loop.now - $0.value < Problem.lossMemory }
        nodesChanged(routes.remote.nodes)
        for process in linked { tell(process.link, node) }
    }

    /// A node left, or has been gone for so long that it is forgotten. What it had goes with it.
    func removeNode(_ id: String) {
        let status = routes.remote.node(id)?.status
        let lostNode = status == .unreachable ? id : nil
        guard let changed = routes.remote.removeNode(id) else { return }
        nodesChanged(routes.remote.nodes)
        for process in linked { process.link.send(.nodeGone(id: id)) }
        for (endpoint, isLeft) in changed { remoteChanged(endpoint, isLost: !isLeft, with: lostNode, inDrain: status == .draining) }
    }

    /// So many agents listen on the endpoint at that node; 0: none any more.
    func setRemote(_ endpoint: String, node id: String, count: UInt32) {
        guard id != nodeID, !id.isEmpty, id.utf8.count <= ControlLimits.nodeBytesMax,
            !endpoint.isEmpty, endpoint.utf8.count <= ControlLimits.endpointBytesMax
        else { return }
        switch routes.remote.set(endpoint, node: id, count: count) {
        case .nothing: break
        case .changed: remoteChanged(endpoint, isLost: false)
        case .lost: remoteChanged(endpoint, isLost: true, inDrain: routes.remote.node(id)?.status == .draining)
        }
    }

    private func remoteChanged(_ endpoint: String, isLost: Bool, with node: String? = nil, inDrain: Bool = false) {
        if isLost { routes.noteRemoteLoss(endpoint, now: loop.now, with: node, inDrain: inDrain) }
        agentsChanged(endpoint)
        tellWorkers(.agents, of: endpoint, version: routes.noteRemoteChange())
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
