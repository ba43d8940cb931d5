// One worker: makes its parts, tells each which others it works with, and hands on what comes from other processes. What a part does
// stands in its own file; ARCHITECTURE.md has a picture of them.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoTransport
import PikoWire

/// The parts of one worker process.
final class Worker {
    private(set) var setup: WorkerSetup
    let telemetry: WorkerTelemetry
    let tls: WorkerTLS
    let admission = Admission()
    let authentications: Authentications
    let routes: RouteTable
    let hosts = HostTable()
    private let leases = ClaimTable()
    private var fleet: WorkerFleet!
    private(set) var streams: StreamKeeper!
    private(set) var udp: UDPPorts!
    var overload: Overload { ports.proxy.overload }
    let nodes: NodeTable
    private(set) var siblings: SiblingTable!
    private(set) var data: DataTable!
    private(set) var tunnels: TunnelTable!
    private(set) var connections: ConnectionTable!
    private(set) var retirement: Retirement!
    private(set) var drain: Drain!
    let questions: AdminQuestions
    private(set) var answers: WorkerAnswers!
    private(set) var disconnector: Disconnector!
    private let proxyContext: HTTPContext
    private var entrances: Entrances!
    private var succession: WorkerHandover!
    private let waitingRoom: WaitingRoom
    private var ports: (proxy: ProxyPort, upstream: UpstreamPort, admin: AdminPort)!
    /// A configuration that waits for `apply`.
    private var next: (setup: WorkerSetup, config: ServerConfig)?
    private var publishTimer: CallbackTimer?

    /// How often gauges that nobody asks this worker for are brought up to date.
    private static let publishInterval = Duration.seconds(5)

    init(
        _ loop: Loop, setup: WorkerSetup, config: ServerConfig, telemetry: WorkerTelemetry, quotas: QuotaAccount, agents: AgentTable,
        supervisor: SupervisorLink
    ) {
        self.setup = setup
        self.telemetry = telemetry
        proxyContext = HTTPContext(loop, settings: HTTPSettings(proxy: config))
        tls = WorkerTLS(loop, config: config, telemetry: telemetry)
        hosts.prepare(config)
        authentications = Authentications(
            loop, config, subjectKey: setup.directKey, hosts: hosts, telemetry: telemetry, supervisor: supervisor)
        routes = RouteTable(worker: setup.worker)
        waitingRoom = WaitingRoom(config.proxy)
        nodes = NodeTable(loop, config, telemetry: telemetry, tls: tls, supervisor: supervisor)
        nodes.links.use(clusterKeys: setup.clusterKeys)
        questions = AdminQuestions(loop, supervisor)
        siblings = SiblingTable(loop, telemetry: telemetry, routes: routes, receiver: self)
        routes.isLinked = { [unowned siblings = siblings!] in siblings.isLinked($0) }
        succession = WorkerHandover(siblings, generation: setup.generation)
        entrances = Entrances(
            loop, config, telemetry: telemetry, tls: tls, nodes: nodes, quotas: quotas, key: setup.directKey, supervisor: supervisor)
        data = DataTable(
            loop, config.upstream.direct, telemetry: telemetry, routes: routes, siblings: siblings, handover: succession,
            agents: agents, entrances: entrances, supervisor: supervisor)
        tunnels = TunnelTable(
            loop, YamuxLimits(config), telemetry: telemetry, admission: admission, routes: routes, agents: agents, data: data, siblings: siblings,
            entrances: entrances, authentications: authentications, supervisor: supervisor)
        connections = ConnectionTable(
            loop, telemetry: telemetry, tls: tls, siblings: siblings, handover: succession, admission: admission, tunnels: tunnels,
            entrances: entrances)
        retirement = Retirement(
            loop, worker: setup.worker, telemetry: telemetry, tls: tls, siblings: siblings, succession: succession, entrances: entrances,
            tunnels: tunnels, data: data, connections: connections, links: nodes.links, admission: admission, supervisor: supervisor)
        tunnels.evictions.requestsWait = config.proxy.reconnectWait.usual > .zero
        tunnels.evictions.prospects = { [unowned self] in
            Evictions.Prospects(hasNewWorkers: !admission.isDraining && succession.next() != nil, hasOtherNode: nodes.hasActive)
        }
        drain = Drain(
            loop, admission: admission, routes: routes, nodes: nodes, entrances: entrances, tunnels: tunnels, connections: connections,
            retirement: retirement, supervisor: supervisor)
        disconnector = Disconnector(
            authentications: authentications, routes: routes, tunnels: tunnels, data: data, connections: connections)
        let fell = { [unowned self] in
            retirement.check()
            drain.check()
        }
        (data.fell, tunnels.fell, connections.fell) = (fell, fell, fell)
        nodes.tellSiblings = { [unowned self] in siblings.tellPathFailed(to: $0.id) }
        nodes.lost = { [unowned self] in streams.lostNodes.lost($0, isFinal: $1) }
        openPorts(config, quotas, agents, supervisor)
        let settling = CallbackTimer(loop) { [unowned quotas] in quotas.settle() }
        quotas.settleLater = { settling.schedule(after: $0) }
        let timer = CallbackTimer(loop) { [unowned self] in publish() }
        publishTimer = timer
        timer.schedule(after: Self.publishInterval)
    }

    private func openPorts(
        _ config: ServerConfig, _ quotas: QuotaAccount, _ agents: AgentTable, _ supervisor: SupervisorLink
    ) {
        let loop = proxyContext.loop
        let hopProof = HopProof(keys: setup.clusterKeys, nodeID: setup.nodeID)
        let proxy = ProxyPort(
            proxyContext, config.proxy, telemetry: telemetry, admission: admission, entrances: entrances, authentications: authentications,
            quotas: quotas, hopProof: hopProof, routes: routes, agents: agents, waitingRoom: waitingRoom, data: data, siblings: siblings, nodes: nodes,
            connections: connections, hosts: hosts, claimTable: leases, supervisor: supervisor)
        let upstream = UpstreamPort(
            HTTPContext(loop, settings: HTTPSettings(upstream: config)), telemetry: telemetry, admission: admission, authentications: authentications,
            credentials: DataCredentials(setup), routes: routes, tunnels: tunnels, data: data,
            connections: connections)
        let admin = AdminPort(
            HTTPContext(loop, settings: .own), nodeID: setup.nodeID, telemetry: telemetry, admission: admission,
            authentications: authentications, hopProof: hopProof, nodes: nodes, tls: tls, questions: questions, connections: connections)
        admin.hidesStatusFromPublic = PrivatePorts.includeAdmin(config)
        ports = (proxy, upstream, admin)
        fleet = WorkerFleet(proxy: proxy, upstream: upstream, supervisor: supervisor)
        udp = UDPPorts(proxy, tunnels: tunnels, supervisor: supervisor, key: setup.directKey)
        proxy.fleet = fleet
        proxy.overload = Overload(proxy)
        upstream.fleet = fleet
        tunnels.observer = fleet
        streams = StreamKeeper(proxy, tunnels: tunnels)
        proxy.streams = streams
        tunnels.streams = streams
        connections.ports = [proxy, upstream, admin]
        connections.reception = Reception(proxy, tls: tls, config)
        answers = WorkerAnswers(
            loop, setup, tunnels: tunnels, agents: agents, connections: connections, waitingRoom: waitingRoom, nodes: nodes,
            succession: succession, disconnector: disconnector, telemetry: telemetry, supervisor: supervisor)
    }

    // MARK: Another configuration

    /// Stores another configuration until `apply`.
    func prepare(_ setup: WorkerSetup, _ config: ServerConfig) {
        next = (setup, config)
        authentications.prepare(config)
        hosts.prepare(config)
    }

    /// Stores a new or changed tenant until `apply`; nil removes it.
    func prepare(tenant id: String, _ config: TenantConfig?) {
        authentications.prepare(tenant: id, config)
        hosts.prepare(tenant: id, config?.routes ?? [])
    }

    /// Puts the prepared configuration into effect, starting with the next request. Open connections stay if it permits them.
    func apply(_ generation: UInt32) {
        defer { accessChanged() }
        succession.generation = generation
        rememberRules()
        hosts.apply()
        disconnector.end(tenants: authentications.apply())
        disconnector.keysChanged()
        guard let (setup, config) = next else { return }
        next = nil
        self.setup = setup
        telemetry.configure(config)
        disconnector.endAll(at: tls.configure(config))
        proxyContext.settings = HTTPSettings(proxy: config)
        ports.upstream.context.settings = HTTPSettings(upstream: config)
        nodes.configure(config)
        entrances.configure(config)
        connections.reception.configure(config)
        data.configure(config.upstream.direct)
        tunnels.limits = YamuxLimits(config)
        waitingRoom.configure(config.proxy)
        tunnels.evictions.requestsWait = config.proxy.reconnectWait.usual > .zero
        // `infer_tenant` may have changed.
        routes.forgetSearches()
        ports.proxy.config = config.proxy
        ports.proxy.removedPorts.configure(config.proxy.ports, proxyPort: config.proxy.bindAddress.port)
        ports.upstream.credentials = DataCredentials(setup)
        let hopProof = HopProof(keys: setup.clusterKeys, nodeID: setup.nodeID)
        ports.proxy.hopProof = hopProof
        ports.admin.hopProof = hopProof
        ports.admin.hidesStatusFromPublic = PrivatePorts.includeAdmin(config)
        nodes.links.use(clusterKeys: setup.clusterKeys)
    }

    /// A worker that starts has incomplete rules, which must never count.
    private func rememberRules() {
        if admission.hasBeenReady { authentications.visitors.remember(at: proxyContext.loop.now) }
    }

    private func accessChanged() {
        disconnector.recheck(ports.proxy)
        ports.proxy.endClientsOfRemovedPorts()
        udp.configurationChanged()
    }

    /// Passes the supervisor's message to its feature. Returns what the worker has missed by it.
    func receive(_ update: FeatureUpdate, _ descriptors: inout DescriptorList) -> MissedPart? {
        switch update {
        case .leases(let changes):
            for change in changes { leases.apply(change, &hosts.places.map.claimed) }
            udp.claimsChanged()
        case .portLoan(let loan): udp.receive(loan, &descriptors)
        case .users(let lines):
            let updates = lines.compactMap(UserUpdate.init)
            disconnector.recheck(invites: authentications.told(users: updates))
            disconnector.recheckLogins()
            disconnector.recheckFreeHosts(hosts.places)
            if updates.contains(where: { if case .revoked = $0 { true } else { false } }) { disconnector.endRevoked() }
        case .guards(let lines):
            rememberRules()
            if authentications.visitors.told(guards: lines) { accessChanged() }
        case .adminKeys(let filter): ports.admin.gate.keys = filter
        case .login(let answer): authentications.visitors.questions.answered(answer)
        case .certificates(let bytes):
            guard tls.automatic.take(descriptors.take(.file), bytes) else { return .automaticCertificates }
        case .fleetOrder, .pingDevice, .proofSpent: fleet.receive(update)
        }
        return nil
    }

    /// A key for tokens, or a piece of one.
    func told(_ port: TokenPort, _ kind: TokenKeyKind, _ bytes: [UInt8]) {
        authentications.told(port, kind, bytes)
        // Otherwise `apply` follows.
        if kind == .end, !authentications.isChanging { disconnector.keysChanged() }
    }

    /// A part of the list of revoked tokens.
    func told(revoked tokens: [RevokedToken], isLast: Bool) {
        authentications.told(revoked: tokens, isLast: isLast)
        if isLast { disconnector.endRevoked() }
    }

    /// Without this, the visits of a worker that retires would lose their last seconds.
    func reportLastVisits() {
        connections.countProgress()
        ports.proxy.visits.finish()
    }

    private func publish() {
        authentications.visitors.history.expire(at: proxyContext.loop.now)
        telemetry.publishLoop()
        telemetry.streams(tunnels.streamCount)
        tunnels.countTime()
        connections.countProgress()
        ports.proxy.visits.finishRound()
        streams.review()
        overload.memory.review()
        publishTimer?.schedule(after: Self.publishInterval)
    }

    /// The node's readiness changed. Who is not to come is told so with each response.
    func setReady(_ isReady: Bool) {
        admission.isReady = isReady
        proxyContext.endsConnections = !isReady
    }

    /// Whether new tunnels are wanted; when not, those that are there are asked to go elsewhere.
    func admitTunnels(_ admits: Bool) {
        admission.wantsTunnels = admits
        if admits { tunnels.evictions.withdraw(.drain) } else { tunnels.sendAllAway(for: .drain) }
    }
}

// MARK: - What siblings send

extension Worker: SiblingReceiver {
    func take(_ descriptor: consuming OwnedDescriptor, _ arrival: Arrival, input: consuming ByteBuffer) {
        connections.adopt(descriptor, arrival, input: input)
    }

    func take(_ stream: Stream, endpoint: String, agent: [UInt8], isUsed: Bool, token: TokenDigests, namesVisitors: Bool) {
        data.take(stream, endpoint: endpoint, agent: agent, isUsed: isUsed, token: token, namesVisitors: namesVisitors)
    }

    func hasRoom(for endpoint: String) -> Bool { !admission.isDraining && data.hasRoom(routes.endpoint(named: endpoint)) }

    func take(
        _ handover: UInt64, from sibling: UInt32, endpoint: String, _ descriptor: consuming OwnedDescriptor, description: Span<UInt8>,
        bridges: [Int32]
    ) {
        tunnels.adopt(handover, from: sibling, endpoint: endpoint, descriptor, description: description, bridges: bridges)
    }

    func agentLeft(_ endpoint: String, _ agent: [UInt8]) {
        data.agentLeft(endpoint, agent, tellsSiblings: false)
        if let endpoint = routes.known(endpoint), tunnels.agents.endedSilent(DataUpstream.number(of: agent), endpoint) {
            endpoint.data?.giveUp(agent)
        }
        // If its session is here, the agent has replaced it by one at the sibling.
        if let endpoint = routes.known(endpoint), endpoint.tunnels.contains(where: { $0.agent == agent }) { tunnels.lost(agent, of: endpoint) }
        tunnels.endAbsence(of: agent)
    }

    func take(_ notice: AgentNotice) { streams.receive(notice) }

    func pathFailed(to node: String) { nodes.siblingFailed(toReach: node) }

    func sessionTaken(_ handover: UInt64) { retirement.taken(handover) }

    func siblingIsQuiet() { retirement.check() }

    func siblingEnded(_ sibling: UInt32) { retirement.siblingGone(sibling) }
}
