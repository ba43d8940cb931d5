// All data connections of this worker: where they come in, how they go to other workers, and what becomes of them when their agent
// leaves. Those of one endpoint are a `DataPool`.

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoTransport
import PikoWire

/// The worker's data connections.
final class DataTable {
    let loop: Loop
    private(set) var limits: ServerConfig.Direct
    let telemetry: WorkerTelemetry
    let handover: WorkerHandover
    let agents: AgentTable
    let routes: RouteTable
    private let siblings: SiblingTable
    private let entrances: Entrances
    private let supervisor: SupervisorLink
    /// Those that are open.
    private(set) var count = 0
    private var leftAgents = LeftAgents()
    private var pools: [UInt64: DataPool] = [:]
    /// Each belongs to a connection, so the port's limits bound them.
    private var awaitingCount: [ExactName: [(_ hasSeveralTunnels: Bool) -> Void]] = [:]
    private var idleLimit = IdleDataLimit()
    private lazy var review = CallbackTimer(loop) { [unowned self] in reviewKeepAlive() }
    /// Called when there is one less.
    var fell: () -> Void = {}

    init(
        _ loop: Loop, _ limits: ServerConfig.Direct, telemetry: WorkerTelemetry, routes: RouteTable, siblings: SiblingTable,
        handover: WorkerHandover, agents: AgentTable, entrances: Entrances, supervisor: SupervisorLink
    ) {
        self.loop = loop
        self.limits = limits
        self.telemetry = telemetry
        self.routes = routes
        self.siblings = siblings
        self.handover = handover
        self.agents = agents
        self.entrances = entrances
        self.supervisor = supervisor
    }

    /// Applies new limits. Open connections stay.
    func configure(_ limits: ServerConfig.Direct) {
        self.limits = limits
        for endpoint in routes.endpointsWithData { endpoint.data?.limitsChanged() }
    }

    // MARK: Connections

    /// Takes over a data connection of the endpoint: its upgrade is done, or a sibling gave it. `limit`: when the agent's token ends.
    func adopt(
        _ channel: Channel, endpoint: Endpoint, agent: [UInt8], isUsed: Bool, limit: UInt64? = nil, token: TokenDigests,
        purpose: DataPurpose = DataPurpose(), namesVisitors: Bool
    ) {
        guard !hasLeft(agent) else {
            telemetry.connectionClosed(.upstream)
            return channel.close()
        }
        count += 1
        entrances.lease(channel, .upstream)
        if !review.isScheduled { review.schedule(after: DataKeepAlive.reviewInterval) }
        let current = routes.endpoint(named: endpoint.name)
        current.dataNamesVisitors = namesVisitors
        let isNewPool = current.data == nil
        pool(of: current).add(channel, agent: agent, isUsed: isUsed, limit: limit, token: token, purpose: purpose)
        if isNewPool { current.agentMayBeBack() }
    }

    private func reviewKeepAlive() {
        for pool in pools.values { pool.reviewKeepAlive() }
        if count > 0 { review.schedule(after: DataKeepAlive.reviewInterval) }
    }

    private func pool(of endpoint: Endpoint) -> DataPool {
        if let pool = endpoint.data { return pool }
        let pool = DataPool(self, id: supervisor.newNumber(), endpoint: endpoint)
        endpoint.data = pool
        pools[pool.id] = pool
        supervisor.send(.register(tunnel: pool.id, endpoint: endpoint.name, kind: .dataConnections))
        return pool
    }

    /// There has been no data connection of the endpoint for a while.
    func poolEmptied(_ endpoint: Endpoint) {
        guard let pool = endpoint.data else { return }
        endpoint.data = nil
        pools[pool.id] = nil
        pool.close()
        supervisor.send(.unregister(tunnel: pool.id, endpoint: endpoint.name))
        routes.forgetIfEmpty(endpoint)
    }

    func connectionEnded() {
        count -= 1
        telemetry.dataConnectionClosed()
        fell()
    }

    // MARK: Foreign connections

    /// Whether any worker of this node has the agent's session.
    func hasSession(of agent: [UInt8], _ endpoint: Endpoint) -> Bool {
        // The shared table may have had no room for it.
        endpoint.hasSession(of: agent) || agents.isConnected(DataUpstream.number(of: agent), endpoint)
    }

    /// Asks the supervisor whether the endpoint has more than one tunnel in the cluster.
    func countTunnels(of endpoint: Endpoint, done: @escaping (_ hasSeveralTunnels: Bool) -> Void) {
        awaitingCount[ExactName(endpoint.name), default: []].append(done)
        supervisor.send(.lookup(endpoint: endpoint.name))
    }

    /// Foreign connections need a new count, even if no request asks for one: they may have to close, or requests may wait for them.
    func routeChanged(_ name: String) {
        if routes.known(name)?.data?.hasForeign == true { supervisor.send(.lookup(endpoint: name)) }
    }

    /// The supervisor has answered.
    func routeKnown(_ endpoint: Endpoint) {
        if let pool = endpoint.data {
            pool.routeKnown()
            endpoint.serveWaiting()
        }
        guard !awaitingCount.isEmpty, let waiting = awaitingCount.removeValue(forKey: ExactName(endpoint.name)) else { return }
        for done in waiting { done(endpoint.hasSeveralTunnels) }
    }

    // MARK: Other workers

    /// Gives a data connection that is not needed here to a sibling that relayed a request for want of one.
    func giveSpare(of endpoint: Endpoint, to sibling: UInt32) {
        if siblings.isLinked(sibling), let (connection, token) = endpoint.data?.spare() {
            give(connection, of: endpoint, to: sibling, token: token)
        }
    }

    /// Gives an idle connection to the sibling.
    func give(_ connection: DataUpstream, of endpoint: Endpoint, to sibling: UInt32, token: TokenDigests) {
        let (agent, isUsed, name) = (connection.agent, connection.isReused, endpoint.name)
        let namesVisitors = endpoint.dataNamesVisitors
        DataGift.send(connection.takeChannel()) { [self] descriptor in
            // Meanwhile the sibling may have been told that nothing comes any more.
            if let target = siblings.isLinked(sibling) ? sibling : handover.next() {
                siblings.moveData(
                    descriptor, to: target, endpoint: name, agent: agent, isUsed: isUsed, token: token, namesVisitors: namesVisitors)
            } else if let kept = try? Stream(loop, adopting: descriptor) {
                take(kept, endpoint: name, agent: agent, isUsed: isUsed, token: token, namesVisitors: namesVisitors)
            }
        }
    }

    /// Whether a sibling's connection of the endpoint is taken. The node has it already, so it counts only against the endpoint's limit.
    func hasRoom(_ endpoint: Endpoint) -> Bool { endpoint.data?.hasRoom ?? true }

    /// Whether a new connection of the endpoint is taken. It may displace an idle one of another endpoint.
    func makesRoom(_ endpoint: Endpoint, isNeeded: Bool) -> Bool {
        if let pool = endpoint.data {
            guard pool.hasRoom else { return false }
            // An endpoint that uses all of its connections may grow, however many others leave idle.
            if pool.count > 0, pool.idleCount == 0 { return true }
        }
        let share = IdleDataLimit.share(of: limits.nodeIdleMax, workers: routes.workerCount, memoryBudget: MemoryGuard.budget)
        let isFirst = endpoint.data?.count ?? 0 == 0
        return count < share || idleLimit.admits(beside: pools.values, share: share, isFirst: isFirst, isNeeded: isNeeded, now: loop.now)
    }

    /// A connection that another worker gave.
    func take(_ stream: Stream, endpoint name: String, agent: [UInt8], isUsed: Bool, token: TokenDigests, namesVisitors: Bool) {
        telemetry.connectionOpened(.upstream, isMoved: true)
        adopt(stream, endpoint: routes.endpoint(named: name), agent: agent, isUsed: isUsed, token: token, namesVisitors: namesVisitors)
    }

    /// Gives what waits to the workers that follow, when this one retires.
    func giveAll() {
        for endpoint in routes.endpointsWithData {
            endpoint.data?.giveIfRetiring()
            endpoint.serveWaiting()
        }
    }

    // MARK: Agents

    /// Whether the agent's session said go-away a moment ago.
    func hasLeft(_ agent: [UInt8]) -> Bool { leftAgents.contains(agent) }

    /// An agent takes no new streams. Its session was here when `tellsSiblings`, which may have data connections of it.
    func agentLeft(_ endpoint: String, _ agent: [UInt8], tellsSiblings: Bool) {
        leftAgents.insert(agent, of: endpoint, at: loop.now)
        routes.known(endpoint)?.data?.agentLeft(agent)
        if tellsSiblings { siblings.tellAgentLeft(endpoint, agent) }
    }

    /// A sibling is new. It may get data connections of agents that left before this worker could tell it so.
    func siblingJoined(_ sibling: UInt32) {
        for left in leftAgents.recent(loop.now) { siblings.tell(sibling, .agentLeft(endpoint: left.endpoint, agent: left.agent)) }
    }
}
