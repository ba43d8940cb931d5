// The node in its cluster: drives the gossip core with sockets, clock and names, tells it what this node is and has, and the node
// what the others are and have.
//
// The core decides, this performs: every event goes through `handle`, whose outputs are worked through after the core has
// returned. What comes from other nodes is decoded, and believed or not, by the core alone.

import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoGossip
import PikoMemory
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// The node whose cluster it is.
protocol ClusterOwner: AnyObject {
    var setup: GenerationSetup { get }
    var counters: Counters { get }
    var isReady: Bool { get }
    /// Whether other nodes should choose others.
    var isLeaving: Bool { get }
    /// Whether the node is ready may depend on the cluster, and has changed.
    func announceReadiness()
    func clusterChanged(_ event: ClusterEvent)
    /// Ends the node, as one that failed.
    func end(status: Int32)
    /// Another node was asked to disconnect agents or clients.
    func carryOut(_ order: String, from other: String)
}

/// A cluster's member.
final class Cluster {
    unowned let owner: any ClusterOwner
    let loop: Loop
    let log: Logger
    let registry: Registry
    private let ports: ListenerTable
    private(set) var machine: GossipMachine
    private var port: GossipPort
    private let calls: NodeCalls
    private let records: RecordStore
    let digests = RecordDigests()
    private(set) var publicGossip = PublicGossip()
    private(set) lazy var callBack = CallBack(loop)
    /// What the node tells the others before it leaves, in this order.
    var farewells: [(_ done: @escaping () -> Void) -> Void] = []
    /// Another node has displaced this one under the same ID.
    private(set) var conflicts = Episode(endingAfter: .seconds(60))
    /// Gets the gossip address of a machine that may have this node's ID.
    var namesakeFound: (String) -> Void = { _ in }
    /// Addresses to join besides those of `cluster.join`.
    var formerPeers: [String] = [] { didSet { if formerPeers != oldValue { joinAll() } } }
    private var configuredPeers: [String] = []
    private let book: AddressBook
    let join: ClusterJoin
    private(set) var rebalance: ClusterRebalance?
    private var clock: CallbackTimer?
    /// The other nodes, as the core told them last.
    private(set) var known: [String: GossipNode] = [:]
    private(set) var advertised: AdvertisedAddresses
    private var keys: [[UInt8]]
    private var isDraining = false
    private var hasReportedKey = false
    private var isClosed = false
    private var leaving: (() -> Void)?
    private var leaveTimer: CallbackTimer?
    private var conflictWarning = WarningLimit()
    private var lookUpWarning = WarningLimit()
    /// Packets that were longer than any may be, and those that the kernel had no room for.
    private(set) var packetsTooLong: UInt64 = 0
    private(set) var packetsNotSent: UInt64 = 0

    static let version = ReleaseNumber.announcedVersion
    private static let leaveMax = Duration.seconds(1)

    /// A member that begins: `sockets` are its port.
    init(_ node: Node, _ config: ServerConfig, _ sockets: consuming GossipSockets) throws(SystemError) {
        owner = node
        loop = node.loop
        log = node.log
        registry = node.registry
        ports = node.ports
        calls = node.parts.calls
        records = node.parts.records
        let relay = PortRelay()
        port = try GossipPort(node.loop, sockets, owner: relay)
        portRelay = relay
        book = AddressBook(node.loop)
        keys = GossipConfiguration(config).keys
        advertised = AdvertisedAddresses(config, gossip: port.address, ports: node.ports)
        let id =
            config.cluster.nodeID.isEmpty ? Self.randomID(config.cluster) : CloneCheck.freeID(config, address: advertised.gossip, records)
        let local = LocalNode(
            id: id, incarnation: SystemClock.unixNanoseconds / 1_000_000,
            address: GossipAddress(advertised.gossip),
            attributes: [.proxyAddress: advertised.proxy, .adminAddress: advertised.admin, .version: Self.version])
        machine = GossipMachine(
            configuration: GossipConfiguration(config), node: local, seed: Random.number(), now: node.loop.now)
        // Once a joined node has records of members, they say whom to wait for. The nodes in its `cluster.join` may be long gone.
        let knowsMembers = config.hasStoredClusterKey && !records.members.isEmpty
        join = Self.makeJoin(node, config, port, advertised, hasJoined: knowsMembers, hasServed: false)
        connect(config)
    }

    /// A member that goes on from where another program was. When the snapshot is not understood, it begins anew under its name.
    init(_ node: Node, _ config: ServerConfig, _ sockets: consuming GossipSockets, taking taken: TakenState.Cluster, snapshot: [UInt8])
        throws(SystemError)
    {
        owner = node
        loop = node.loop
        log = node.log
        registry = node.registry
        ports = node.ports
        calls = node.parts.calls
        records = node.parts.records
        let relay = PortRelay()
        port = try GossipPort(node.loop, sockets, owner: relay)
        portRelay = relay
        book = AddressBook(node.loop)
        let configuration = GossipConfiguration(config)
        keys = configuration.keys
        var hasJoined = taken.hasJoined
        records.hadPulledBeforeUpgrade = taken.hasPulled
        do throws(GossipSnapshotError) {
            machine = try GossipMachine(
                snapshot: snapshot, configuration: configuration, seed: Random.number(), now: node.loop.now)
            advertised = AdvertisedAddresses(config, gossip: port.address, ports: node.ports)
            isDraining = taken.isDraining
        } catch {
            node.log.error(.cluster, "cannot take over the cluster state; rejoining the cluster")
            advertised = AdvertisedAddresses(config, gossip: port.address, ports: node.ports)
            let local = LocalNode(
                id: taken.nodeID, incarnation: SystemClock.unixNanoseconds / 1_000_000, address: GossipAddress(advertised.gossip),
                attributes: [.proxyAddress: advertised.proxy, .adminAddress: advertised.admin, .version: Self.version])
            machine = GossipMachine(configuration: configuration, node: local, seed: Random.number(), now: node.loop.now)
            hasJoined = false
        }
        join = Self.makeJoin(node, config, port, advertised, hasJoined: hasJoined, hasServed: true)
        connect(config)
    }

    private let portRelay: PortRelay
    /// Orders to disconnect agents and clients, for the other nodes.
    private(set) lazy var orders = DisconnectOrders(loop) { [unowned self] in handle(.setAttribute($0, $1)) }

    private func connect(_ config: ServerConfig) {
        portRelay.cluster = self
        port.exchanges.callArrived = calls.accept
        registry.nodeID = machine.local.id
        clock = CallbackTimer(loop) { [unowned self] in handle(.timer) }
        book.changed = { [unowned self] text in
            for other in known.values where other.proxyAddress == text { tell(other) }
        }
        book.inUse = { [unowned self] in
            known.values.filter { $0.status != .left }.flatMap { [$0.proxyAddress, $0.adminAddress] }
        }
        join.found = { [unowned self] addresses in
            configuredPeers = addresses.map(\.description)
            joinAll()
        }
        join.changed = { [unowned self] in joinChanged() }
        join.lookUpFailed = { [unowned self] host, reason in
            guard lookUpWarning.isDue(loop.now) else { return }
            log.warn(.cluster, "cannot look up a name to join") {
                $0.field("host", host)
                $0.field("err", reason)
            }
        }
        rebalance = ClusterRebalance(self, config.upstream.rebalance)
    }

    private func joinAll() { handle(.join((configuredPeers + formerPeers).map { GossipAddress($0) })) }

    /// An address in `cluster.join` at which no live node is known. A node's version arrives after the node, and says whether to ask it.
    var silentJoinAddress: String? {
        join.silence { address in
            guard let id = machine.livingNode(at: GossipAddress(address.description)) else { return false }
            guard let other = known[id] else { return id == self.id }
            return !other.version.isEmpty && (other.status == .active || other.status == .draining)
        }
    }

    private static func makeJoin(
        _ node: Node, _ config: ServerConfig, _ port: GossipPort, _ advertised: AdvertisedAddresses, hasJoined: Bool, hasServed: Bool
    ) -> ClusterJoin {
        let own = port.address
        let name = SocketAddress(text: advertised.gossip)
        return ClusterJoin(
            node.loop, config.cluster.joinAddresses(defaultPort: own.port), hasJoined: hasJoined, hasServed: hasServed, bound: own
        ) { address in
            if address == name || address == own { return true }
            guard address.port == own.port, own.isUnspecified else { return false }
            var bare = address
            bare.port = 0
            return address.isLoopback || SocketAddress.ofMachine.contains(bare)
        }
    }

    /// The name of a node that begins.
    private static func randomID(_ config: ServerConfig.Cluster) -> String {
        let letters = Array("abcdefghijklmnopqrstuvwxyz0123456789")
        return config.nodeIDPrefix + String((0..<7).map { _ in letters[Int(Random.number() % UInt64(letters.count))] })
    }

    // MARK: Life

    var id: String { machine.local.id }

    /// Whether this node has left the configured ID to another machine.
    var isClone: Bool { !["", id].contains(owner.setup.config.cluster.nodeID) }

    /// Begins to talk. The workers' tunnels are known by now, if there are any.
    func start() {
        let config = owner.setup.config
        if config.cluster.gossip.secretKeys.isEmpty, !port.address.isLoopback {
            log.warn(
                .gossip, "no cluster.gossip.secret_keys: anyone who reaches the gossip port can join this cluster and receive its requests"
            ) {
                if PrivatePorts.publicPeers(config) != .anyone { $0.field("except", "public addresses that cluster.join does not list") }
                $0.field("gossip_addr", port.address.description)
                $0.field("hint", "set cluster.gossip.secret_keys; for a single server, set cluster.gossip.bind_addr to 127.0.0.1:8003")
            }
        }
        log.info(.cluster, "this node in its cluster") {
            $0.field("node-id", id)
            $0.field("gossip_addr", port.address.description)
            $0.field("advertise_addr", advertised.gossip)
            $0.field("proxy_addr", advertised.proxy)
            $0.field("admin_addr", advertised.admin)
        }
        for other in machine.nodes(now: loop.now).dropFirst() {
            known[other.node.id] = other.node
            tell(other.node)
            tellEndpoints(of: other.node)
        }
        takeUpEndpoints()
        owner.clusterChanged(.membersChanged)
        registry.localCountChanged = { [weak self] endpoint, count in self?.handle(.setEndpoint(endpoint, count: count)) }
        takeUpAttributes(config)
        _ = orders
        if isDraining != owner.isLeaving { setDraining(owner.isLeaving) }
        handle(.timer)
        book.start()
        let readyTimeout = config.cluster.readyTimeout.usual
        join.start(timeout: config.cluster.joinTimeout, readyTimeout: readyTimeout, isNeeded: config.cluster.abortsIfJoinFails)
        rebalance?.start()
    }

    /// What the core believes that this node has becomes what it has.
    private func takeUpEndpoints() {
        let counts = Dictionary(registry.routes.localCounts.map { (ExactName($0.endpoint), $0.count) }) { $1 }
        let before = Dictionary(machine.endpoints(of: id).map { (ExactName($0.endpoint), $0.count) }) { $1 }
        for endpoint in before.keys where counts[endpoint] == nil && !GossipNote.isNote(endpoint.text) {
            handle(.setEndpoint(endpoint.text, count: 0))
        }
        for (endpoint, count) in counts where before[endpoint] != count { handle(.setEndpoint(endpoint.text, count: count)) }
    }

    private func takeUpAttributes(_ config: ServerConfig) {
        let own = machine.node(id, now: loop.now)?.node
        advertised = AdvertisedAddresses(config, gossip: port.address, ports: ports)
        if own?.proxyAddress != advertised.proxy { handle(.setAttribute(.proxyAddress, advertised.proxy)) }
        if own?.adminAddress != advertised.admin { handle(.setAttribute(.adminAddress, advertised.admin)) }
        if own?.version != Self.version { handle(.setAttribute(.version, Self.version)) }
    }

    /// Another configuration is in force.
    func reconfigure(_ config: ServerConfig) {
        if GossipConfiguration(config).keys != keys {
            keys = GossipConfiguration(config).keys
            handle(.setKeys(keys))
            log.info(.gossip, "the cluster's keys have changed") { $0.field("keys", keys.count) }
        }
        takeUpAttributes(config)
        join.change(config.cluster.joinAddresses(defaultPort: port.address.port))
        rebalance?.change(config.upstream.rebalance)
    }

    /// Begins a new life under the same ID, and forgets all members. With `sockets`, the gossip port moves to them.
    func restart(_ config: ServerConfig, _ sockets: consuming GossipSockets?) throws(SystemError) {
        if let sockets {
            let next = try GossipPort(loop, sockets, owner: portRelay)
            next.exchanges.callArrived = calls.accept
            port.close()
            port = next
        }
        beginLife(as: id, config)
    }

    /// Leaves this node's ID to the machine at that address.
    func rename(_ id: String, beside address: String) {
        let peers = known.values.map(\.address.text) + [address]
        registry.nodeID = id
        beginLife(as: id, owner.setup.config)
        formerPeers += peers
        owner.clusterChanged(.membersChanged)
    }

    /// The other machine with this node's ID has taken another.
    func reclaimID() { machine.contest.end() }

    private func beginLife(as id: String, _ config: ServerConfig) {
        port.exchanges.closeAll()
        let entries = machine.endpoints(of: self.id)
        keys = GossipConfiguration(config).keys
        advertised = AdvertisedAddresses(config, gossip: port.address, ports: ports)
        let local = LocalNode(
            id: id, incarnation: SystemClock.unixNanoseconds / 1_000_000, address: GossipAddress(advertised.gossip), attributes: [:])
        machine = GossipMachine(configuration: GossipConfiguration(config), node: local, seed: Random.number(), now: loop.now)
        reconfigure(config)
        for (entry, count) in entries { handle(.setEndpoint(entry, count: count)) }
        for other in known.keys { forget(other) }
        setDraining(isDraining)
        joinAll()
        handle(.timer)
    }

    /// Keys of the configuration that can't be changed while the node runs.
    static func fixedKeys(_ old: ServerConfig, _ new: ServerConfig) -> [String] {
        let fixed = ServerConfig.schema.settings.filter { $0.traits.contains(.needsRestart) }.map(\.path)
        return ServerConfig.differences(old.withoutTenants, new.withoutTenants).filter(fixed.contains)
    }

    // MARK: Draining and leaving

    /// The time in which all others have heard that this node drains; zero when there is nobody to hear it.
    var announceTime: Duration {
        guard known.values.contains(where: { $0.status == .active || $0.status == .draining }) else { return .zero }
        return min(max(machine.configuration.interval * 10, .milliseconds(500)), .seconds(3))
    }

    /// Others are told to choose other nodes, or that they need not any more.
    func setDraining(_ drains: Bool) {
        isDraining = drains
        handle(.setDraining(drains))
    }

    /// Says goodbye; `done` when that is out, or after a moment.
    func leave(_ done: @escaping () -> Void) {
        guard !isClosed else { return done() }
        leaving = done
        join.stop()
        continueLeaving()
    }

    /// A node that does not answer delays each farewell by a moment only.
    private func continueLeaving() {
        if !farewells.isEmpty {
            let farewell = farewells.removeFirst()
            let timer = CallbackTimer(loop) { [unowned self] in continueLeaving() }
            timer.schedule(after: Self.leaveMax)
            leaveTimer = timer
            return farewell { if timer.isScheduled { timer.schedule(after: .zero) } }
        }
        let timer = CallbackTimer(loop) { [unowned self] in left() }
        timer.schedule(after: Self.leaveMax)
        leaveTimer = timer
        handle(.leave)
    }

    private func left() {
        leaveTimer?.cancel()
        let done = leaving
        leaving = nil
        close()
        done?()
    }

    private func close() {
        isClosed = true
        clock?.cancel()
        book.stop()
        join.stop()
        rebalance?.stop()
        port.close()
    }

    /// Takes everything out of the loop, for another program.
    func detach(_ done: @escaping (TakenState.Cluster?, _ snapshot: [UInt8]) -> Void) {
        guard !isClosed else { return done(nil, []) }
        isClosed = true
        clock?.cancel()
        book.stop()
        join.stop()
        rebalance?.stop()
        port.detach { [unowned self] datagrams, listener in
            var taken = taken
            taken.datagrams = datagrams
            taken.listener = listener
            done(taken, machine.snapshot(now: loop.now))
        }
    }

    /// What is handed over, without descriptors.
    var taken: TakenState.Cluster {
        TakenState.Cluster(
            nodeID: id, datagrams: -1, listener: -1, snapshot: -1, hasJoined: join.state == .joined, isDraining: isDraining,
            hasPulled: records.hasEverPulled)
    }

    /// The core's state, for a rehearsal.
    var snapshot: [UInt8] { machine.snapshot(now: loop.now) }

    fileprivate func hears(_ sender: SocketAddress) -> Bool {
        if PublicGossip.hears(sender.ip, owner.setup.config, isKnown: isPeer) { return true }
        publicGossip.ignore(sender, at: loop.now, log: log)
        return false
    }

    private func isPeer(_ address: IPAddress) -> Bool {
        configuredPeers.contains { book.address($0)?.ip == address }
            || known.values.contains { $0.status != .left && book.address($0.address.text)?.ip == address }
    }

    /// The nodes of `cluster.join` greet this one too, so their packets show a wrong key long before the join times out.
    fileprivate func receive(_ packet: [UInt8], from sender: GossipAddress) {
        let droppedBefore = machine.counters[.droppedSignature]
        handle(.packet(packet, from: sender))
        guard machine.counters[.droppedSignature] != droppedBefore, join.state != .joined, !hasReportedKey else { return }
        guard configuredPeers.contains(sender.text) else { return }
        hasReportedKey = true
        log.error(.cluster, "this node cannot join, because its cluster key differs from another node's") {
            $0.field("gossip_addr", sender.text)
            $0.field("hint", "give all nodes the same key; with a domain, also empty the state of a node that never had the right one")
        }
    }

    private func joinChanged() {
        owner.announceReadiness()
        guard join.state != .joining || !join.holdsReadiness else { return }
        switch join.state {
        case .joining where records.syncState.lacksFirstCopy: break
        case .joined: log.info(.cluster, "joined") { $0.field("nodes", known.count + 1) }
        case .joining: log.warn(.cluster, "no node in cluster.join has answered yet; this node is ready anyway")
        case .failed:
            let config = owner.setup.config.cluster
            if config.abortsIfJoinFails {
                log.error(.cluster, "no node of cluster.join was reached in time; exiting (cluster.abort_if_join_fails)") {
                    $0.field("join", config.join)
                    $0.field("hint", "check that the gossip port is open for TCP and UDP, and that all nodes have the same cluster key")
                }
                owner.end(status: 1)
            } else if !records.syncState.lacksFirstCopy {
                log.error(.cluster, "no node of cluster.join was reached in time; running alone and retrying") {
                    $0.field("join", config.join)
                }
            }
        }
    }

    // MARK: The core

    func handle(_ event: GossipEvent) {
        guard !isClosed else { return }
        var outputs: [GossipOutput] = []
        machine.handle(event, now: loop.now, into: &outputs)
        for output in outputs where !isClosed { perform(output) }
        if let address = machine.contest.namesake.take() { namesakeFound(address.text) }
    }

    private func perform(_ output: GossipOutput) {
        switch output {
        case .packet(let bytes, let address):
            if let to = book.address(address.text), !port.send(bytes, to: to) { packetsNotSent += 1 }
        case .openStream(let bytes, let address, let exchange):
            if let to = book.address(address.text) {
                port.exchanges.open(bytes, to: to, exchange: exchange)
            } else {
                FailLater.tell(self, exchange)
            }
        case .reply(let bytes, let stream): port.exchanges.reply(bytes, stream: stream)
        case .refuse(let stream): port.exchanges.refuse(stream: stream)
        case .wake(let instant): clock?.schedule(at: instant)
        case .change(let change): perform(change)
        }
    }

    private func perform(_ change: GossipChange) {
        switch change {
        case .nodeAppeared(let other), .nodeChanged(let other): nodeChanged(other)
        case .nodeRemoved(let id, _): forget(id)
        case .endpoint(let id, let endpoint, let count):
            guard let other = known[id], other.status != .left else { return }
            tell(endpoint, of: id, count: count)
        case .joined: join.joined()
        case .leaveFinished: left()
        case .idConflict:
            conflicts.note(at: loop.now)
            if conflictWarning.isDue(loop.now) {
                log.error(.cluster, "another running node has this node's name; give one of them another cluster.node_id") {
                    $0.field("node-id", id)
                }
            }
        }
    }

    private func forget(_ id: String) {
        known[id] = nil
        digests.forget(id)
        registry.removeNode(id)
        owner.clusterChanged(.nodeGone(id))
        owner.clusterChanged(.membersChanged)
        log.info(.cluster, "a node is forgotten") { $0.field("other_node", id) }
    }

    private func nodeChanged(_ other: GossipNode) {
        let before = known[other.id]
        known[other.id] = other
        if before?.status != other.status || before?.incarnation != other.incarnation {
            let text: StaticString =
                switch other.status {
                case .active: "a node is active"
                case .draining: "a node is draining"
                case .unreachable: "a node is unreachable"
                case .left: "a node left"
                }
            log.log(other.status == .unreachable ? .warn : .info, .cluster, text) {
                $0.field("other_node", other.id)
                $0.field("gossip_addr", other.address.text)
            }
        }
        // Of a node that has just appeared, they may be old. It appears before what it says of itself is known.
        if let before, !before.version.isEmpty {
            for order in other.orders where !before.orders.contains(order) { owner.carryOut(order, from: other.id) }
        }
        tell(other)
        if other.status == .left { owner.clusterChanged(.nodeGone(other.id)) }
        if before?.status != other.status || before?.version != other.version { owner.clusterChanged(.membersChanged) }
        if before?.status == .left, other.status != .left { tellEndpoints(of: other) }
    }

    /// Tells the node how another one is.
    private func tell(_ other: GossipNode) {
        let status: NodeStatus
        switch other.status {
        case .active: status = .active
        case .draining: status = .draining
        case .unreachable: status = .unreachable
        case .left: return registry.removeNode(other.id)
        }
        // Asked for before anybody needs it.
        if !other.adminAddress.isEmpty { _ = book.address(other.adminAddress) }
        registry.setNode(
            other.id, status: status, proxyAddress: other.proxyAddress.isEmpty ? nil : book.address(other.proxyAddress))
    }

    private func tellEndpoints(of other: GossipNode) {
        guard other.status != .left else { return }
        for (endpoint, count) in machine.endpoints(of: other.id) { tell(endpoint, of: other.id, count: count) }
    }

    private func tell(_ entry: String, of node: String, count: UInt32) {
        guard GossipNote.isNote(entry) else { return registry.setRemote(entry, node: node, count: count) }
        digests.take(entry, of: node, isPresent: count > 0)
        if let note = GossipNote(entry) { owner.clusterChanged(.note(note, node: node, isPresent: count > 0)) }
    }

    // MARK: Notes

    func publish(_ note: GossipNote, isPresent: Bool) { handle(.setEndpoint(note.text, count: isPresent ? 1 : 0)) }

    var ownNotes: [GossipNote] { machine.endpoints(of: id).compactMap { GossipNote($0.endpoint) } }

    /// Tells the node again what the others have published.
    func repeatNotes() { for other in known.values { tellEndpoints(of: other) } }

    /// The other nodes that hear what this one says.
    var activeNodes: [String] { known.values.filter { $0.status == .active || $0.status == .draining }.map(\.id).sorted() }

    /// Whether there is such a node, reachable or not.
    func knows(_ id: String) -> Bool { known[id] != nil }

    /// Where another node's admin port is; nil if that is unknown, or if someone else would answer there.
    func adminAddress(of id: String) -> SocketAddress? {
        guard let other = known[id], !["", advertised.admin].contains(other.adminAddress), let admin = book.address(other.adminAddress)
        else { return nil }
        return AdminReach.leadsToNode(admin, gossip: SocketAddress(text: other.address.text), machine: SocketAddress.ofMachine)
            ? admin : nil
    }

    /// Where another node takes calls; nil while its name is being looked up.
    func callAddress(of id: String) throws(CallFailure) -> SocketAddress? {
        guard let other = known[id], other.status != .left else { throw .unknownNode }
        if other.isTooOld { throw .tooOld }
        return book.address(other.address.text)
    }

    /// The report at the path; status 404 without a body when there is none.
    func report(_ path: String) -> Report { ClusterReport(cluster: self, records: records).report(path) }

    var exchanges: GossipExchangeCounters { port.exchanges.counters }
    var gossipAddress: SocketAddress { port.address }

    fileprivate func tooLong() { packetsTooLong += 1 }
}

/// Passes on what comes; made before the cluster is.
private final class PortRelay: GossipPortOwner {
    weak var cluster: Cluster?

    func hears(_ sender: SocketAddress) -> Bool { cluster?.hears(sender) ?? false }
    func packetArrived(_ bytes: [UInt8], from: GossipAddress) {
        if cluster?.callBack.take(bytes) == false { cluster?.receive(bytes, from: from) }
    }
    func packetTooLong() { cluster?.tooLong() }
    func requestArrived(_ bytes: [UInt8], from: GossipAddress, stream: UInt64) {
        cluster?.handle(.streamRequest(bytes, from: from, stream: stream))
    }
    func replyArrived(_ bytes: [UInt8], exchange: UInt32) { cluster?.handle(.streamReply(bytes, exchange: exchange)) }
    func exchangeFailed(_ exchange: UInt32) { cluster?.handle(.streamFailed(exchange: exchange)) }
}

/// Nobody knows yet what the address means.
private final class FailLater: AfterTurn {
    private weak var cluster: Cluster?
    private let exchange: UInt32

    static func tell(_ cluster: Cluster, _ exchange: UInt32) { cluster.loop.afterTurn(FailLater(cluster, exchange)) }

    private init(_ cluster: Cluster, _ exchange: UInt32) {
        self.cluster = cluster
        self.exchange = exchange
    }

    override func run() { cluster?.handle(.streamFailed(exchange: exchange)) }
}
