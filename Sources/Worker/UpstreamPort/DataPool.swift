// The data connections of one endpoint at this worker: each is one TCP connection that an agent opened ahead of its use, and
// carries one raw stream, or one HTTP exchange after another. docs/dev/protocol-direct.md says how they come about.
//
// Each agent's are a group, and the groups take turns, so that agents share the load. Of a group, whichever was used last is
// taken next, so that those that are not needed age and are closed. All of them together are one entry in the node's routing
// table, from the first one's arrival until there has been none for a while.
//
// Behind a load balancer, a group may be foreign: its session is not at this node. The node then knows nothing of that agent's health,
// turns or pauses. So it uses foreign connections only while the endpoint has at most one tunnel in the cluster, and there is no choice.
//
// Invariants: `connections` holds exactly those that are open, each at the place it knows; one that waits is in its group's
// `idle` too; a group is there exactly while it has a connection.

import PikoBase
import PikoConfig
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTransport
import PikoWire

/// What an agent has asked of a data connection.
struct DataPurpose {
    /// For zero-copy.
    var mayLeaveTLS = false
    /// Whether it is only for small requests that can't share packets in the session.
    var isShortcut = false
}

/// One data connection.
final class DataUpstream: HTTPUpstream {
    /// Which agent's listener opened it.
    let agent: [UInt8]
    let token: TokenDigests
    fileprivate var purpose = DataPurpose()
    var mayLeaveTLS: Bool { purpose.mayLeaveTLS }
    private let owner: DataPool
    fileprivate let group: DataGroup
    fileprivate var place = -1
    fileprivate var keepAlive = DataKeepAlive.brief { didSet { if keepAlive != oldValue { keepAlive.apply(to: channel) } } }
    var traits: AgentTraits { owner.traits(of: group) ?? [] }

    fileprivate init(_ channel: Channel, of group: DataGroup, isUsed: Bool, owner: DataPool) {
        agent = group.agent
        token = group.token
        self.owner = owner
        self.group = group
        super.init(channel, pool: group.idle, isReused: isUsed)
        keepAlive.apply(to: channel)
    }

    /// The number of the agent with that identifier.
    static func number(of agent: [UInt8]) -> UInt64 {
        max(agent.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }, 2)
    }

    /// Writes the preamble, which goes before the first bytes of the first stream. `asks`: the agent says first whether it reached its service.
    func open(for client: Span<UInt8>, asks: Bool = false, leavesTLS: Bool = false) {
        guard !isReused else { return }
        var preamble = ByteBuffer()
        DirectPreamble.write(client: client, asks: asks, leavesTLS: leavesTLS, into: &preamble)
        channel.write(preamble.span)
    }

    override var leadsToService: Bool { !traits.isHTTPListener }
    /// A node without the agent's session doesn't know its traits.
    override var takesAdmissionMark: Bool { owner.traits(of: group)?.isHTTPListener != false }

    override func willSendBody(isAdmitted: Bool) {
        guard leadsToService else { return }
        let table = owner.table
        ending = owner.endpoint.bodyEndings.ending(isAdmitted: isAdmitted, workers: table.routes.workerCount, now: table.loop.now)
    }

    override func closesLater(isAnnounced: Bool) -> Bool {
        isAnnounced && ending == .byService && owner.endpoint.bodyEndings.awaitClose(of: self, on: owner.table.loop)
    }

    override func willHandOver() { keepAlive = .lasting }

    /// The agent would only replace it, with a handshake for each worker that it tries.
    override var isReserve: Bool { mayLeaveTLS && !isReused && owner.endpoint.hasSession(of: agent) }

    override func ended() { owner.remove(self) }

    override func becameIdle() {
        group.closeIfSetAside()
        owner.endpoint.serveWaiting()
        if isIdle { owner.giveIfRetiring() }
    }
}

extension Endpoint {
    /// Whether this worker has the session of that agent.
    func hasSession(of agent: [UInt8]) -> Bool { tunnels.contains { $0.agent == agent } }
}

/// The data connections of one agent's session: a unit of load, as a session is.
private final class DataGroup {
    let agent: [UInt8]
    let number: UInt64
    let idle: UpstreamPool
    var count = 0
    var shortcutCount = 0
    /// Then the agent's requests are small.
    var hasOnlyShortcuts: Bool { shortcutCount == count }
    /// When the agent's token ends, and its connections with it; nil: never.
    var limit: ExpiryTimer?
    var expiry: UInt64?
    /// Its busy connections go on. Those that come with a renewed token form a new group.
    var hasExpired = false
    /// What is known of that token.
    var token: TokenDigests
    /// Kept here, because data connections outlast their session's place in the shared table.
    var traits: AgentTraits?
    /// Whether no worker of this node has its session.
    var isForeign = false
    /// Whether it is foreign, and the last count found several tunnels.
    var isSetAside = false

    init(agent: [UInt8], _ token: TokenDigests, idle: UpstreamPool) {
        self.agent = agent
        self.token = token
        number = DataUpstream.number(of: agent)
        self.idle = idle
    }

    /// The agent would count these connections as spare ones. Those of a session that was here stay, because it may only be moving.
    func closeIfSetAside() {
        if isSetAside, traits == nil { idle.close { _ in true } }
    }
}

/// The data connections of one endpoint.
final class DataPool {
    /// The number under which the worker registered them.
    let id: UInt64
    fileprivate unowned let table: DataTable
    fileprivate unowned let endpoint: Endpoint
    private var groups: [DataGroup] = []
    private var nextGroup = 0
    private var connections: [DataUpstream] = []
    private var retirement: CallbackTimer?
    private var wakeUp: CallbackTimer?
    private var isClosed = false
    private var emptiedAt = Instant(nanoseconds: 0)
    /// For clients that leave these shortcuts. Those that come faster mostly send one request, and the move would add a tenth to its cost.
    var steering = SteeringBudget(perSecond: 2)

    /// How long the pool stays registered without a connection, while the endpoint has a session at this node.
    private static let emptyTime = Duration.seconds(5)
    /// How often an empty pool looks for such a session. Without one, the registration would tell other nodes that the endpoint is served.
    private static let sessionCheckInterval = Duration.milliseconds(100)

    init(_ table: DataTable, id: UInt64, endpoint: Endpoint) {
        self.table = table
        self.id = id
        self.endpoint = endpoint
        retirement = CallbackTimer(table.loop) { [unowned self] in self.retireIfEmpty() }
    }

    /// Data connections that are open.
    var count: Int { connections.count }

    /// Those that a request may wait for. The others end or leave after their exchange, which may be a long download.
    var reusableCount: Int {
        var count = 0
        for group in groups where !group.idle.isClosed && isUsable(group) {
            count += table.handover.isRetiring ? group.idle.count : group.count
        }
        return count
    }

    /// How many agents have connections that may be used.
    var agentCount: Int { groups.count(where: isUsable) }

    var hasForeign: Bool { groups.contains { $0.isForeign } }

    /// A foreign group needs a current count of the endpoint's tunnels.
    private func isUsable(_ group: DataGroup) -> Bool { !group.isForeign || endpoint.route != nil && !group.isSetAside }

    /// The supervisor has said where the endpoint's tunnels are.
    func routeKnown() {
        let sessions = Set(table.agents.agents(of: endpoint).map(\.agent))
        for group in groups {
            let wasSetAside = group.isSetAside
            judge(group, hasSession: sessions.contains(group.number) || endpoint.hasSession(of: group.agent))
            // Only once: an agent that can't be told to dial again would replace them for ever.
            if !wasSetAside { group.closeIfSetAside() }
        }
    }

    private func judge(_ group: DataGroup, hasSession: Bool) {
        group.isForeign = !hasSession
        group.isSetAside = group.isForeign && endpoint.hasSeveralTunnels
    }

    /// These agents, and what is known of their tokens.
    var agents: [(id: [UInt8], token: TokenDigests)] { groups.filter { !$0.hasExpired }.map { ($0.agent, $0.token) } }

    /// Whether one waits for a stream, and may be used.
    var hasIdle: Bool {
        for group in groups where group.idle.count > 0 && isUsable(group) { return true }
        return false
    }

    var hasOnlyShortcuts: Bool { groups.allSatisfy(\.hasOnlyShortcuts) }

    func hasOnlyShortcuts(of agent: [UInt8]) -> Bool { groups.allSatisfy { $0.hasOnlyShortcuts || $0.agent != agent } }

    var idleCount: Int { groups.reduce(0) { $0 + $1.idle.count } }

    /// Closes those that have been idle for at least this long.
    func closeIdle(for time: Duration) {
        for group in groups { group.idle.close { $0.idleSince + time <= table.loop.now } }
    }

    func closeOneIdle() { groups.max { $0.idle.count < $1.idle.count }?.idle.take()?.closeIfIdle() }

    /// Whether one of that agent waits.
    func hasIdle(of agent: UInt64) -> Bool { groups.contains { $0.number == agent && $0.idle.count > 0 && isUsable($0) } }

    /// Whether another one is taken.
    var hasRoom: Bool { !isClosed && connections.count < table.limits.connectionsMax }

    /// Applies the table's new limits.
    func limitsChanged() {
        for group in groups {
            group.idle.idleMax = table.limits.connectionsMax
            group.idle.idleTimeout = table.limits.idleTimeout
        }
    }

    func reviewKeepAlive() {
        for connection in connections { connection.keepAlive = connection.isReplaceable ? .brief : .lasting }
    }

    // MARK: Coming and going

    /// Takes over a data connection whose upgrade is done, or which a sibling gave. `limit`: when the agent's token ends.
    func add(_ channel: Channel, agent: [UInt8], isUsed: Bool, limit: UInt64? = nil, token: TokenDigests, purpose: DataPurpose) {
        let group = self.group(of: agent, token)
        group.traits = traits(of: group)
        judge(group, hasSession: table.hasSession(of: agent, endpoint))
        if let limit, limit > group.expiry ?? 0 { extend(group, to: limit, token: token) }
        let connection = DataUpstream(channel, of: group, isUsed: isUsed, owner: self)
        connection.purpose = purpose
        connection.place = connections.count
        connections.append(connection)
        group.count += 1
        if purpose.isShortcut { group.shortcutCount += 1 }
        retirement?.cancel()
        table.telemetry.dataConnectionOpened()
        if group.idle.add(connection) {
            endpoint.serveWaiting()
            giveIfRetiring()
        }
    }

    fileprivate func traits(of group: DataGroup) -> AgentTraits? { group.traits ?? table.agents.lastTraits(of: group.number, endpoint) }

    /// The agent's session has another token. Other workers learn of it from the next data connection that they get.
    func renewed(_ agent: [UInt8], limit: UInt64?, token: TokenDigests) {
        for group in groups where group.agent == agent && !group.hasExpired { extend(group, to: limit, token: token) }
    }

    private func extend(_ group: DataGroup, to limit: UInt64?, token: TokenDigests) {
        (group.expiry, group.token) = (limit, token)
        group.limit = limit.map { limit in
            ExpiryTimer(table.loop, at: limit) { [unowned self, unowned group] in
                // Closing its last connection would free the group while `retire` still asks for it.
                let expired = group
                expired.hasExpired = true
                retire { $0 === expired }
            }
        }
    }

    /// Gives what waits to the workers that follow, when this one retires; with TLS it is closed, and the agent opens others.
    func giveIfRetiring() {
        guard table.handover.isRetiring else { return }
        for group in groups {
            // Whoever gets one would not know when it ends.
            if group.limit != nil {
                group.idle.close()
                continue
            }
            while group.idle.count > 0, let sibling = table.handover.next(), let idle = group.idle.take() as? DataUpstream {
                table.give(idle, of: endpoint, to: sibling, token: group.token)
            }
        }
    }

    private func group(of agent: [UInt8], _ token: TokenDigests) -> DataGroup {
        if let known = groups.first(where: { $0.agent == agent && !$0.hasExpired }) { return known }
        let pool = UpstreamPool(table.loop, idleMax: table.limits.connectionsMax, idleTimeout: table.limits.idleTimeout)
        if isClosed { pool.close() }
        let fresh = DataGroup(agent: agent, token, idle: pool)
        groups.append(fresh)
        return fresh
    }

    fileprivate func remove(_ connection: DataUpstream) {
        guard connection.place >= 0 else { return }
        let last = connections.removeLast()
        if last !== connection {
            connections[connection.place] = last
            last.place = connection.place
        }
        connection.place = -1
        if let index = groups.firstIndex(where: { $0 === connection.group }) {
            groups[index].count -= 1
            if connection.purpose.isShortcut { groups[index].shortcutCount -= 1 }
            if groups[index].count == 0 { groups.remove(at: index).limit = nil }
        }
        if !endpoint.waiting.isEmpty { serveWaitingSoon() }
        table.connectionEnded()
        guard connections.isEmpty, !isClosed else { return }
        emptiedAt = table.loop.now
        retirement?.schedule(after: Self.sessionCheckInterval)
    }

    /// Requests may have waited for a connection that is now gone. The caller is still ending its exchange, so they go on later.
    private func serveWaitingSoon() {
        if wakeUp == nil { wakeUp = CallbackTimer(table.loop) { [unowned self] in endpoint.serveWaiting() } }
        wakeUp?.schedule(after: .zero)
    }

    private func retireIfEmpty() {
        guard connections.isEmpty else { return }
        let mayRefill = table.loop.now - emptiedAt < Self.emptyTime && !table.agents.agents(of: endpoint).isEmpty
        if mayRefill { retirement?.schedule(after: Self.sessionCheckInterval) } else { table.poolEmptied(endpoint) }
    }

    /// The agent takes no new streams: what waits is closed, what serves ends with its exchange.
    func agentLeft(_ agent: [UInt8]) { retire { $0.agent == agent } }

    private func retire(where isMeant: (DataGroup) -> Bool) {
        for connection in connections where isMeant(connection.group) { connection.retires = true }
        for group in groups where isMeant(group) { group.idle.close() }
        for connection in connections where isMeant(connection.group) { connection.closeIfIdle() }
        endpoint.serveWaiting()
    }

    /// The agent's connections are dead. A request that waits on one for an answer, and may be sent again, is.
    func giveUp(_ agent: [UInt8]) {
        for connection in connections where connection.agent == agent { connection.giveUp() }
    }

    /// Closes all that wait, and takes no more.
    func close() {
        isClosed = true
        retirement?.cancel()
        for group in groups { group.idle.close() }
    }

    // MARK: Use

    /// A connection for an exchange, of each agent in turn. `isRepeatable`: the request may be sent again. One that may not is
    /// not put on a connection that has been idle for so long that it may be dead, if it has another way.
    /// `agent`: of that one alone. `prefersSession`: no shortcut, if the request can share packets in the session.
    func take(isRepeatable: Bool, of agent: UInt64? = nil, prefersSession: Bool) -> DataUpstream? {
        take(of: agent) { group in
            if prefersSession, group.hasOnlyShortcuts, sharesPackets(group) { return nil }
            guard let next = group.idle.next else { return nil }
            if !isRepeatable, table.loop.now - next.idleSince >= HTTPUpstream.doubtAfter { return nil }
            return group.idle.take()
        }
    }

    /// Whether this worker has the agent's session, and a request would overlap another.
    private func sharesPackets(_ group: DataGroup) -> Bool {
        guard let tunnel = endpoint.tunnels.first(where: { $0.agent == group.agent }) else { return false }
        return tunnel.isInUse || group.idle.count < group.count
    }

    /// A connection on which nothing was sent yet, for a raw stream.
    func takeUnused(of agent: UInt64? = nil) -> DataUpstream? { take(of: agent) { $0.idle.takeUnused() } }

    private func take(of agent: UInt64?, _ take: (DataGroup) -> HTTPUpstream?) -> DataUpstream? {
        for step in 0..<groups.count {
            let index = (nextGroup + step) % groups.count
            guard agent == nil || groups[index].number == agent, isUsable(groups[index]) else { continue }
            guard let connection = take(groups[index]) as? DataUpstream else { continue }
            nextGroup = index + 1
            table.telemetry.dataStream()
            return connection
        }
        return nil
    }

    /// One broke before it answered: those that have been idle for longer are gone too, most likely.
    func wasStale(_ connection: DataUpstream) {
        connection.group.idle.close { $0.idleSince <= connection.idleSince }
    }

    /// One that can be spared for a sibling, of an agent of which more than one waits; those with TLS can't move.
    func spare() -> (DataUpstream, TokenDigests)? {
        let group = groups.first { $0.idle.count > 1 && isUsable($0) && $0.limit == nil && $0.idle.next?.channel is Stream }
        guard let group else { return nil }
        return ((group.idle.takeUnused() ?? group.idle.take()) as? DataUpstream).map { ($0, group.token) }
    }
}
