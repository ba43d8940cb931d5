// The other nodes of the cluster, as the supervisor tells of them, and this worker's connections to their proxy ports: kept alive,
// used for one request after another, bounded. The supervisor makes them: a worker can connect nowhere.
//
// With TLS and a cluster key, a connection becomes a link, which many requests share (`NodeLink`).
//
// Otherwise a request takes an idle connection, or waits for the next one. A dial that fails sends all that wait for
// that node elsewhere, and the node is avoided for a moment, so that not every request has to find out that it is gone before
// gossip does. A node that gossip calls unreachable gets no requests.
//
// A connection that an upgrade turned into a byte stream is its client's, and no more counted here.
//
// Invariants: `connections` holds those that are open and are used for requests; who waits for a node is in its `waiting` once.

import PikoBase
import PikoConfig
import PikoControl
import PikoCrypto
import Glibc
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoText
import PikoTransport
import PikoWire

/// Another node.
final class PeerNode {
    let id: String
    let mark: UInt64
    fileprivate(set) var status: NodeStatus
    /// Where requests to it are counted.
    var traffic: TrafficPlace?
    /// Where its proxy port is; nil: not known.
    fileprivate(set) var address: SocketAddress?
    fileprivate let pool: UpstreamPool
    fileprivate var connections: [ObjectIdentifier: NodeUpstream] = [:]
    let links = LinkPlaces<OutgoingLink>()
    let streamLinks = StreamLinks<OutgoingLink>()
    /// By dial: the streams that wait for a link of their owner.
    fileprivate var streamDials: [UInt64: (share: LinkShare, waiting: WaitingRequests)] = [:]
    /// Whether its last connection did not become a link, as behind a proxy that drops ALPN.
    fileprivate var refusesLinks = false
    /// Its path has failed for some worker. It is probed in the background, so that no visitor waits to find out whether the path is back.
    fileprivate var needsProbe = false
    /// When a worker last told its siblings so.
    fileprivate var failureToldAt: Instant?
    fileprivate var waiting = WaitingRequests()
    fileprivate let freeLinkQueue: FreeLinkQueue
    fileprivate var reserve = ConnectionReserve()
    fileprivate var dialing = 0
    /// Since when connections are being made without one that was; nil: none is.
    fileprivate var dialingSince: Instant?
    /// Until then it is chosen only when there is no other: it could not be reached.
    fileprivate var doubtedUntil = Instant(nanoseconds: 0)
    fileprivate var isGone = false
    /// When gossip last began to call it unreachable.
    fileprivate var lostAt: Instant?
    var proxyFault = NodeFault()
    fileprivate var adminFault = NodeFault()

    fileprivate init(_ id: String, _ status: NodeStatus, _ address: SocketAddress?, pool: UpstreamPool, loop: Loop) {
        freeLinkQueue = FreeLinkQueue(loop)
        self.id = id
        mark = NodeHash.of(id)
        self.status = status
        self.address = address
        self.pool = pool
    }

    /// The lower, the sooner it is chosen.
    fileprivate func rank(_ now: Instant) -> Int {
        if status == .unreachable || needsProbe || now < doubtedUntil { return 2 }
        if let dialingSince, now - dialingSince >= NodeTable.doubtTime { return 2 }
        if let lostAt, now - lostAt < NodeTable.flapTime { return 1 }
        return status == .draining ? 1 : 0
    }
}

/// A connection to another node's proxy port.
final class NodeUpstream: HTTPUpstream {
    fileprivate let node: PeerNode
    /// Set if it counts towards the node's reserve.
    fileprivate var reservedFor: LinkShare?
    private unowned let table: NodeTable

    fileprivate init(_ channel: Channel, to node: PeerNode, in table: NodeTable) {
        self.node = node
        self.table = table
        super.init(channel, pool: node.pool)
        node.connections[ObjectIdentifier(self)] = self
        retires = node.status != .active
    }

    override func ended() { table.ended(self) }

    override func becameIdle() {
        node.proxyFault.clear()
        table.serveWaiting(node)
    }
}

/// The other nodes.
final class NodeTable {
    private let loop: Loop
    private let telemetry: WorkerTelemetry
    private let tls: WorkerTLS
    private let supervisor: SupervisorLink
    let links: NodeLinks
    private var idleTimeout = Duration.zero
    private var nodes: [String: PeerNode] = [:]
    /// Their addresses, with port 0.
    private var members: Set<SocketAddress> = []
    private var dials: [UInt64: (node: PeerNode, since: Instant)] = [:]
    /// The dials that are connected and wait for TLS.
    private var handshakes: [UInt64: TLSChannel] = [:]
    /// The dials whose connection goes to a caller of `open`, and not to the pool.
    private var takers: [UInt64: (Channel?) -> Void] = [:]
    private var nextDial: UInt64 = 1
    private var watch: CallbackTimer?
    private var random = TraceNumbers()
    /// Called when a node becomes unreachable, and again with `isFinal` when the cluster forgets it.
    var lost: (PeerNode, _ isFinal: Bool) -> Void = { _, _ in }
    /// Called when the path to an active node fails. Otherwise each worker would lose a request to find that out.
    var tellSiblings: (PeerNode) -> Void = { _ in }

    /// Connections to one node, in use, idle and wanted.
    static let connectionsMax = 8_192
    /// Those that are kept idle, and for how long at most.
    static let idleMax = 256
    static let idleTime = Duration.seconds(30)
    /// Connections to one node that are asked for at the same time.
    static let dialsMax = 64
    /// Beyond so many to all nodes, each node gets one at a time, because the supervisor refuses more than 512.
    private static let allDialsMax = 256
    /// The supervisor answers sooner; unless it was replaced meanwhile.
    static let answerTime = Duration.seconds(6)
    /// How long a node is avoided that refused a connection, and a connection may take before its node is. Where it took longer
    /// to find out, the node is avoided for so many times that, so that few requests pay for it.
    static let doubtTime = Duration.seconds(1)
    static let doubtFactor = 6
    static let doubtMax = Duration.seconds(30)
    /// Other nodes are preferred for this long after a node's loss, because its path may be flapping.
    static let flapTime = Duration.seconds(30)
    /// How long nothing is dialled after descriptors ran out.
    private static let shortagePause = Duration.milliseconds(50)

    init(_ loop: Loop, _ config: ServerConfig, telemetry: WorkerTelemetry, tls: WorkerTLS, supervisor: SupervisorLink) {
        self.loop = loop
        self.telemetry = telemetry
        self.tls = tls
        self.supervisor = supervisor
        links = NodeLinks(loop, tls: tls, telemetry: telemetry)
        watch = CallbackTimer(loop) { [unowned self] in reviewDials() }
        links.fellSilent = { [unowned self] node in
            shareFailure(of: node)
            probe(node)
        }
        configure(config)
    }

    /// Applies a new configuration.
    func configure(_ config: ServerConfig) {
        // Its own time for idle clients must be the longer one, so that it does not close what we are about to use.
        let configured = config.proxy.http.idleTimeout
        idleTimeout = configured == .zero ? Self.idleTime : min(Self.idleTime, configured / 2)
        for node in nodes.values { node.pool.idleTimeout = idleTimeout }
    }

    /// Whether this node is alone.
    var isEmpty: Bool { nodes.isEmpty }

    var all: Dictionary<String, PeerNode>.Values { nodes.values }

    /// Whether another node takes agents.
    var hasActive: Bool { nodes.values.contains { $0.status == .active } }

    /// The node of that identifier.
    func node(_ id: String) -> PeerNode? { nodes[id] }

    /// Whether a known node has that address.
    func isMember(_ peer: PeerAddress) -> Bool {
        guard var address = SocketAddress(encoded: peer.bytes.span) else { return false }
        address.port = 0
        return members.contains(address)
    }

    // MARK: From the supervisor

    /// A node is new or changed.
    func set(_ id: String, _ status: NodeStatus, _ proxy: PeerAddress) {
        let address = proxy == .none ? nil : SocketAddress(encoded: proxy.bytes.span)
        if let node = nodes[id] {
            let wasThere = node.status
            if node.address != address {
                node.address = address
                node.needsProbe = false
                node.doubtedUntil = Instant(nanoseconds: 0)
                node.dialingSince = node.dialing == 0 ? nil : loop.now
                leave(node)
            }
            node.status = status
            if status != wasThere { changed(node) }
        } else {
            nodes[id] = PeerNode(
                id, status, address, pool: UpstreamPool(loop, idleMax: Self.idleMax, idleTimeout: idleTimeout), loop: loop)
        }
        noteMembers()
    }

    /// A node is not in the cluster any more. What runs over its connections goes on.
    func remove(_ id: String) {
        guard let node = nodes.removeValue(forKey: id) else { return }
        node.isGone = true
        leave(node)
        node.pool.close()
        sendElsewhere(node)
        if node.status == .unreachable { lost(node, true) }
        noteMembers()
    }

    private func noteMembers() {
        members = Set(nodes.values.compactMap { node in
            guard var address = node.address else { return nil }
            address.port = 0
            return address
        })
    }

    private func changed(_ node: PeerNode) {
        switch node.status {
        case .active:
            node.doubtedUntil = Instant(nanoseconds: 0)
            node.needsProbe = false
        case .draining: leave(node)
        case .unreachable:
            node.lostAt = loop.now
            leave(node)
            for connection in Array(node.connections.values) { connection.giveUp() }
            links.giveUp(to: node)
            sendElsewhere(node)
            lost(node, false)
        }
    }

    /// Closes what is idle; what is in use ends with its request.
    private func leave(_ node: PeerNode) {
        for connection in node.connections.values { connection.retires = true }
        node.pool.close { _ in true }
        for link in node.links.all + node.streamLinks.all { link.leave() }
    }

    // MARK: Choice

    /// One of the nodes that have an endpoint, by chance, each as likely as it has listeners; one that is about to leave or that
    /// could not be reached only when there is no other. Nil: all have been tried.
    func choose(_ entries: [RemoteEntry], avoiding tried: [String]) -> PeerNode? {
        let now = loop.now
        var candidates: [(node: PeerNode, weight: Int)] = []
        var best = Int.max
        for entry in entries {
            guard let node = nodes[entry.node], node.address != nil, !tried.contains(entry.node) else { continue }
            let rank = node.rank(now)
            if rank > best { continue }
            if rank < best { candidates = [] }
            best = rank
            candidates.append((node, Int(entry.listeners)))
        }
        return Self.pick(candidates, using: &random)
    }

    /// When the last of these nodes became unreachable; nil if one is not. Its agents may reconnect elsewhere for a moment.
    func lostAt(_ entries: [RemoteEntry]) -> Instant? {
        let known = entries.compactMap { nodes[$0.node] }
        return known.allSatisfy { $0.status == .unreachable } ? known.compactMap(\.lostAt).max() : nil
    }

    /// Whether the node may be down.
    func doubts(_ node: PeerNode) -> Bool { node.rank(loop.now) == 2 }

    func unreachableSince(_ node: PeerNode) -> Instant? { node.status == .unreachable ? node.lostAt : nil }

    /// One of them by chance, weighted.
    static func pick<Item>(_ items: [(node: Item, weight: Int)], using random: inout some RandomNumberGenerator) -> Item? {
        var left = Int.random(in: 0..<max(1, items.reduce(0) { $0 + $1.weight }), using: &random)
        for item in items {
            left -= item.weight
            if left < 0 { return item.node }
        }
        return items.first?.node
    }

    // MARK: Connections

    /// Gets the request a connection to the node: its `nodeConnected` follows, at once or later, or `nodeFailed`.
    /// `isRepeatable`: the request may be sent again, so that an old connection may be tried; `isFresh`: one was, in vain.
    func connect(_ request: Router, to node: PeerNode, for share: @autoclosure () -> LinkShare, isRepeatable: Bool, isFresh: Bool) {
        guard node.status != .unreachable else { return request.nodeFailed(node) }
        let choice = node.links.choose(for: share())
        if choice.wantsAnother, choice.link != nil, !isFresh, let owner = choice.share, mayWaitForLink(to: node) {
            node.freeLinkQueue.add(request) { [unowned self] in
                if node.isGone { return request.nodeFailed(node) }
                connect(request, to: node, for: owner, isRepeatable: isRepeatable, isFresh: false)
            }
            if node.dialing == 0 { dialOnce(node) }
            return
        }
        // The other links may lead to the worker that has just broken one.
        if !(isFresh && node.links.hasRoom), let upstream = choice.link?.take(for: choice.share) {
            if choice.wantsAnother, node.dialing == 0, loop.now >= node.doubtedUntil { dialOnce(node) }
            return request.nodeConnected(upstream, node)
        }
        if !isFresh, let next = node.pool.next, isRepeatable || loop.now - next.idleSince < HTTPUpstream.doubtAfter,
            let idle = node.pool.take()
        {
            request.nodeConnected(idle, node)
            return
        }
        let hasRoom = node.connections.count + node.waiting.count < Self.connectionsMax
        if !hasRoom, !expectsLink(to: node), connectFromReserve(request, to: node, for: share()) { return }
        guard expectsLink(to: node) ? choice.wantsAnother || choice.link != nil : hasRoom else {
            telemetry.nodeConnectionRefused()
            request.nodeFailed(node)
            return
        }
        guard !telemetry.descriptors.ranOut(within: Self.shortagePause) else { return request.nodeFailed(node) }
        node.waiting.add(request, for: .connection)
        dial(node)
    }

    private func mayWaitForLink(to node: PeerNode) -> Bool {
        node.freeLinkQueue.isOpen && expectsLink(to: node) && loop.now >= node.doubtedUntil
    }

    /// Like `connect`, for a long stream. Returns false if it gets no link of its own, and must use `connect`.
    func connectStream(_ request: Router, to node: PeerNode, for share: LinkShare, isFresh: Bool) -> Bool {
        guard expectsLink(to: node), node.status != .unreachable else { return false }
        let ownDial = node.streamDials.first { $0.value.share == share }?.key
        switch node.streamLinks.choose(for: share, dialing: node.streamDials.count { $0.key != ownDial }, isFresh: isFresh) {
        case .common: return false
        case .use(let link):
            guard let upstream = link.take() else { return false }
            request.nodeConnected(upstream, node)
        case .dial:
            guard loop.now >= node.doubtedUntil, !telemetry.descriptors.ranOut(within: .seconds(1)) else { return false }
            node.streamDials[ownDial ?? nextDial, default: (share, WaitingRequests())].waiting.add(request, for: .connection)
            if ownDial == nil { dialOnce(node) }
        }
        return true
    }

    /// Gives the request a connection of its own, which never joins the pool. Returns false if its owner has too many of them.
    private func connectFromReserve(_ request: Router, to node: PeerNode, for share: LinkShare) -> Bool {
        guard !telemetry.descriptors.ranOut(within: Self.shortagePause), node.reserve.take(for: share) else { return false }
        open(to: node.id) { [unowned self] channel in
            // The client's next request may be waiting by now.
            forget(request, at: node)
            guard let channel else {
                node.reserve.giveBack(for: share)
                return request.nodeFailed(node)
            }
            telemetry.nodeConnectionOpened()
            let connection = NodeUpstream(channel, to: node, in: self)
            connection.retires = true
            connection.reservedFor = share
            request.nodeConnected(connection, node)
        }
        return true
    }

    /// Puts the streams that wait for links of their own into the common queue.
    private func mergeWaiting(_ node: PeerNode) {
        for var dial in exchange(&node.streamDials, with: [:]).values {
            for request in dial.waiting.takeAll(for: .connection) { node.waiting.add(request, for: .connection) }
        }
    }

    /// The request waits no longer.
    func forget(_ request: Router, at node: PeerNode) {
        node.waiting.remove(request)
        node.freeLinkQueue.remove(request)
        for dial in Array(node.streamDials.keys) { node.streamDials[dial]?.waiting.remove(request) }
    }

    /// Makes a connection that the caller owns. Calls `done` once, at once or later; with nil if there is none.
    func open(to id: String, done: @escaping (Channel?) -> Void) {
        guard let node = nodes[id], node.status != .unreachable else { return done(nil) }
        if let channel = node.links.all.first(where: { $0.load() != .full })?.open() { return done(channel) }
        takers[nextDial] = done
        dialOnce(node)
    }

    private func expectsLink(to node: PeerNode) -> Bool { tls.usesLinks && !node.refusesLinks }

    private func dial(_ node: PeerNode) {
        let most = expectsLink(to: node) ? 1 : Self.dialsMax
        while node.dialing < min(node.waiting.count, dials.count < Self.allDialsMax ? most : 1) { dialOnce(node) }
    }

    private func dialOnce(_ node: PeerNode) {
        if node.dialing == 0 { node.dialingSince = loop.now }
        node.dialing += 1
        dials[nextDial] = (node, loop.now)
        supervisor.send(.dial(request: nextDial, node: node.id))
        nextDial += 1
        if let watch, !watch.isScheduled { watch.schedule(after: Self.answerTime) }
    }

    /// The supervisor made a connection.
    func dialed(_ request: UInt64, _ descriptor: consuming OwnedDescriptor) {
        guard let node = dials[request]?.node else { return }
        guard telemetry.descriptors.admits(descriptor.raw) else { return dialFailed(request, code: DialCode.notNow) }
        let channel: Channel
        do {
            channel = try tls.channelToNode(descriptor, .proxy)
        } catch {
            return dialFailed(request, reason: "\(error)", isTLS: error is TLSError)
        }
        channel.setNoDelay()
        channel.limitUnsent()
        channel.setKeepAlive(idle: .seconds(10), interval: .seconds(5), count: 3, userTimeout: .zero)
        guard let secure = channel as? TLSChannel else { return connected(request, channel) }
        // Without the key, connections to a node without links resume their sessions.
        tls.offerLink(on: secure, withKey: !node.refusesLinks)
        handshakes[request] = secure
        NodeHandshake.watch(secure) { [unowned self] failure in
            guard let channel = handshakes.removeValue(forKey: request) else { return }
            if let failure { dialFailed(request, reason: failure, isTLS: true) } else { connected(request, channel) }
        }
    }

    private func connected(_ request: UInt64, _ channel: Channel) {
        guard let node = dials.removeValue(forKey: request)?.node else { return channel.abort() }
        node.needsProbe = false
        node.dialing -= 1
        node.dialingSince = node.dialing == 0 ? nil : loop.now
        // More requests may wait than could be dialled for at once.
        defer { dial(node) }
        let taker = takers.removeValue(forKey: request)
        if let secure = channel as? TLSChannel, secure.facts?.agreedOnLink == true { return linked(node, request, over: secure, taker) }
        mergeWaiting(node)
        node.refusesLinks = tls.usesLinks
        if let taker { return taker(channel) }
        guard !node.isGone else { return channel.abort() }
        telemetry.nodeConnectionOpened()
        node.doubtedUntil = Instant(nanoseconds: 0)
        let connection = NodeUpstream(channel, to: node, in: self)
        if let first = node.waiting.takeFirst(for: .connection) {
            first.nodeConnected(connection, node)
        } else {
            _ = node.pool.add(connection)
        }
    }

    private func linked(_ node: PeerNode, _ dial: UInt64, over carrier: TLSChannel, _ taker: ((Channel?) -> Void)?) {
        node.refusesLinks = false
        node.doubtedUntil = Instant(nanoseconds: 0)
        let link = OutgoingLink(carrier, to: node, in: links)
        var streams = node.streamDials.removeValue(forKey: dial)
        let isKept = !node.isGone && streams.map { node.streamLinks.add(link, for: $0.share) } ?? node.links.add(link)
        taker?(link.open())
        for request in streams?.waiting.takeAll(for: .connection) ?? node.waiting.takeAll(for: .connection) {
            if let upstream = link.take() { request.nodeConnected(upstream, node) } else { request.nodeFailed(node) }
        }
        if !isKept { link.leave() }
        node.freeLinkQueue.linkArrived()
    }

    /// The supervisor could not connect. `code`: an errno or a `DialCode`.
    func dialFailed(_ request: UInt64, code: UInt32) {
        let isShortage = code == EMFILE || code == ENFILE
        if isShortage { telemetry.descriptors.ranOut() }
        let wasTried = code != DialCode.unknownNode && code != DialCode.notNow && !isShortage
        dialFailed(request, reason: wasTried ? SystemError.text(of: Int32(clamping: code)) : nil)
    }

    /// There is no connection to be had. Without a reason it was not tried, which says nothing about the node.
    private func dialFailed(_ request: UInt64, reason: String?, isTLS: Bool = false) {
        guard let (node, since) = dials.removeValue(forKey: request) else { return }
        handshakes.removeValue(forKey: request)?.abort()
        node.dialing -= 1
        if node.dialing == 0 { node.dialingSince = nil }
        telemetry.nodeDialFailed()
        // It may know the key by now.
        if isTLS { node.refusesLinks = false }
        if let reason {
            noteFault(node, reason, isTLS: isTLS)
            shareFailure(of: node)
            node.needsProbe = true
            node.doubtedUntil = loop.now + min(max(Self.doubtTime, (loop.now - since) * Self.doubtFactor), Self.doubtMax)
        }
        guard let taker = takers.removeValue(forKey: request) else { return sendElsewhere(node) }
        dial(node)
        taker(nil)
    }

    private func sendElsewhere(_ node: PeerNode) {
        mergeWaiting(node)
        for request in node.waiting.takeAll(for: .connection) { request.nodeFailed(node) }
        node.freeLinkQueue.giveUp()
    }

    private func reviewDials() {
        dropLateDials()
        let cutOff = nodes.values.filter { $0.needsProbe && $0.status == .active }
        for node in cutOff where node.dialing == 0 && loop.now >= node.doubtedUntil { dialOnce(node) }
        if !dials.isEmpty || !cutOff.isEmpty { watch?.schedule(after: Self.answerTime) }
    }

    private func dropLateDials() {
        for (request, dial) in dials where loop.now - dial.since >= Self.answerTime {
            if handshakes[request] == nil {
                dialFailed(request, code: DialCode.notNow)
            } else {
                dialFailed(request, reason: "no answer to the TLS handshake")
            }
        }
    }

    fileprivate func ended(_ connection: NodeUpstream) {
        guard connection.node.connections.removeValue(forKey: ObjectIdentifier(connection)) != nil else { return }
        telemetry.nodeConnectionClosed()
        if let share = connection.reservedFor { connection.node.reserve.giveBack(for: share) }
        // In TLS 1.3, a node rejects our certificate only after our side of the handshake.
        if let reason = Self.certificateFailure(connection.channel) { noteFault(connection.node, reason, isTLS: true) }
        // Who waited for it to come back needs another one.
        if !connection.node.isGone { dial(connection.node) }
    }

    // MARK: Faults

    func siblingFailed(toReach id: String) {
        guard let node = nodes[id] else { return }
        node.failureToldAt = loop.now
        probe(node)
    }

    private func shareFailure(of node: PeerNode) {
        guard node.status == .active, !node.needsProbe else { return }
        if let last = node.failureToldAt, loop.now - last < Self.answerTime { return }
        node.failureToldAt = loop.now
        tellSiblings(node)
    }

    /// Other nodes are preferred until a new connection to this one succeeds.
    private func probe(_ node: PeerNode) {
        guard node.status == .active, !node.isGone, !node.needsProbe else { return }
        node.needsProbe = true
        if node.dialing == 0 { dialOnce(node) }
    }

    private func noteFault(_ node: PeerNode, _ reason: String, isTLS: Bool) {
        if node.status == .active { node.proxyFault.failed(node.id, .proxy, reason, isTLS: isTLS, at: loop.now, log: telemetry.log) }
    }

    static func certificateFailure(_ channel: Channel) -> String? {
        guard let reason = (channel as? TLSChannel)?.failure else { return nil }
        return reason.contains("certificate") || reason.contains("alert") ? reason : nil
    }

    /// A request to the node's admin port is over.
    func adminAsked(_ id: String, over channel: Channel, hasAnswered: Bool) {
        if hasAnswered {
            nodes[id]?.adminFault.clear()
        } else if let reason = Self.certificateFailure(channel) {
            nodes[id]?.adminFault.failed(id, .admin, reason, isTLS: true, at: loop.now, log: telemetry.log)
        }
    }

    /// The active nodes to which this worker can't connect.
    func problems(reporter: String) -> [Problem] {
        nodes.values.filter { $0.status == .active }.flatMap { node in
            [node.proxyFault, node.adminFault].compactMap { $0.problem(node.id, reporter: reporter, at: loop.now) }
        }
    }

    fileprivate func serveWaiting(_ node: PeerNode) {
        guard !node.waiting.isEmpty, let idle = node.pool.take(), let first = node.waiting.takeFirst(for: .connection) else { return }
        first.nodeConnected(idle, node)
    }
}
