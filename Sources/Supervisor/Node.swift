// One server node. Creates the node's parts, performs the `SupervisorMachine`'s actions and routes the workers' messages.
//
// Workers are in Workers/, who serves which endpoint in Routes/, the ports in Ports/, the cluster in Cluster/, changes of configuration and
// program in Reload/, features in Features/ or in modules of their own. Everything runs on one loop, and touches no byte of a client or
// an agent.

import PikoBase
import PikoCertificates
import PikoConfig
import PikoControl
import PikoEvents
import PikoFeatureSeam
import PikoGossip
import PikoMemory
import PikoOwners
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// One server node.
final class Node {
    let parts: NodeParts
    let counters: Counters
    let registry: Registry
    let lifecycle: Lifecycle
    private let identity: NodeIdentity
    private let memory: NodeMemory
    /// The traffic of each endpoint. Nil if the memory, which dates from the node's start, has no room for it.
    private let traffic: NamedTraffic?
    /// Set once the gossip port is open. Stays nil if a program that took the node over can't open that port.
    var cluster: Cluster?
    var controlServer: ControlServer?
    private(set) var exitCode: Int32 = 0
    private var publisher: CallbackTimer?
    private var keyTimer: CallbackTimer?
    /// Called between the steps of a takeover, which takes seconds on a large node. The previous program's workers serve meanwhile.
    private(set) var acceptQueued: () -> Void = {}
    /// Workers that did not come along in a takeover.
    private(set) var lostWorkers: [UInt32] = []

    // Each part depends only on the parts above it.
    private(set) lazy var pool = WorkerPool(parts, memory, counters: counters, registry: registry, owner: self)
    private lazy var inquiries = Inquiries(loop)
    private lazy var departures = EvictionWait(lifecycle)
    private lazy var featureParts = NodeFeatureParts(parts, lifecycle: lifecycle, registry: registry)
    private(set) lazy var keySets = KeySets(loop, log: log) { [featureParts] in featureParts.helperProgram }
    private(set) lazy var readiness = Readiness(parts, processes: processes, cluster: currentCluster)
    private(set) lazy var dials = NodeDialer(loop, lifecycle: lifecycle, registry: registry, cluster: currentCluster)
    private lazy var adminRelay = AdminRelay(parts, dispatcher: pool.dispatcher)
    private lazy var tls = NodeTLS(parts.disk, log: log, lifecycle: lifecycle, processes: processes)
    private lazy var keys = TokenKeyWatcher(parts.disk, log: log, lifecycle: lifecycle, processes: processes, keySets: keySets)
    private lazy var revocations = RevocationWatcher(parts, lifecycle: lifecycle, processes: processes)
    private lazy var domain = DomainWatch(parts)
    private lazy var usage = UsageFile(memory.usage, in: parts.state, isInherited: memory.usage.hadFile)
    private lazy var portUpdater = PortUpdater(log: log, lifecycle: lifecycle, listeners: ports)
    private lazy var configurator = WorkerConfigurator(
        lifecycle: lifecycle, identity: identity, memory: memory, registry: registry, tls: tls, keySets: keySets, revocations: revocations,
        log: parts.log)
    private lazy var ownerTable = OwnerTable(parts, lifecycle: lifecycle, processes: processes, revocations: revocations)
    private lazy var inviteKeys = InviteKeys(parts, lifecycle: lifecycle)
    private lazy var presence = UserPresence(parts, registry: registry, table: ownerTable)
    /// The one feature that the node calls by name: it decides whether a tunnel registers.
    private lazy var leases = ClaimKeeper(
        parts, lifecycle: lifecycle, registry: registry, owners: ownerTable, counters: counters, cluster: currentCluster)
    private lazy var guardDemands = GuardDemands(parts.loop, registry: registry, cluster: currentCluster)
    private lazy var events: EventFeature = .init(
        featureParts, owners: ownerTable, claims: leases, traffic: traffic?.endpoints, inquiries: inquiries
    ) { [unowned self] in fleet.findDevices(called: $0, $1) }
    private lazy var historyWait: HistoryWait = .init(loop) { [unowned self] in events.isBeingFetched }
    private lazy var owners = OwnerService(
        parts, lifecycle: lifecycle, registry: registry, table: ownerTable, keys: inviteKeys, presence: presence, claimKeeper: leases,
        ledger: ledger)
    private lazy var editor: SettingsEditor = .init(parts, lifecycle: lifecycle) { [unowned self] in reloader }
    private lazy var sharedSettings: SharedSettings = .init(parts, editor: editor) { [unowned self] in readiness.reconsider() }
    private lazy var tokens: TokenList = .init(records: parts.records, lifecycle: lifecycle, tenants: tenants, table: ownerTable)
    private lazy var keyChange: TenantKeyChange = .init(parts, lifecycle: lifecycle, store: tenants, disconnects: disconnects)
    private lazy var fleet = FleetFeature(
        parts, lifecycle: lifecycle, registry: registry, table: ownerTable, counters: counters, tokens: tokens,
        cluster: currentCluster)
    private lazy var ledger = ReferenceLedger(parts, lifecycle: lifecycle, table: ownerTable, tenants: tenants, shared: sharedSettings)
    private lazy var unmoved = UnmovedTenants(parts, lifecycle: lifecycle, tenants: tenants, readiness: readiness)
    private lazy var guards = GuardTable(
        parts, lifecycle: lifecycle, processes: processes, shared: sharedSettings, tenants: tenants, ledger: ledger, readiness: readiness)
    private lazy var reporter: AccessReporter = .init(
        parts, lifecycle: lifecycle, registry: registry, owners: ownerTable, guards: guards, offers: { [leases] in leases.offers })
    private lazy var standIns = StandInWatch(
        lifecycle: lifecycle, registry: registry, reporter: reporter, demands: guardDemands, kind: { [leases] in leases.facts.kind(of: $0) })
    private lazy var membership = Membership(parts, lifecycle: lifecycle, readiness: readiness, cluster: currentCluster)
    private lazy var sheets = UsageExchange(parts, lifecycle: lifecycle, identity: identity, totals: usage, cluster: currentCluster)
    /// They get each event in this order, and stop in reverse.
    private lazy var features: [any NodeFeature] = [
        RecordsFeature(parts, lifecycle: lifecycle, cluster: currentCluster) { [unowned self] in
            for feature in features { feature.recordsStateChanged() }
            readiness.reconsider()
        },
        sheets, membership, ClockWatch(parts, cluster: currentCluster), UnsavedAddress(parts),
        CloneWatch(
            parts, lifecycle: lifecycle, started: identity.started, reloader: { [unowned self] in reloader }, cluster: currentCluster),
        ownerTable, leases, InviteImport(parts, lifecycle: lifecycle, table: ownerTable), inviteKeys,
        ListSharing(parts, lifecycle: lifecycle, table: ownerTable, cluster: currentCluster), presence, guardDemands,
        fleet,
        CertificateFeature(featureParts, claims: leases, counters: counters, region: memory.region),
        sharedSettings, adminRelay, AdminKeyFeed(parts, processes: registry.processes),
        NodeInviter(
            parts, lifecycle: lifecycle, editor: editor, shared: sharedSettings, ledger: ledger, disconnects: disconnects,
            cluster: currentCluster),
        PortLender(parts, lifecycle: lifecycle, registry: registry, counters: counters) { [leases] in
            leases.store.index[.udpPort($0)]?.endpoint.text
        },
        LoginService(parts, lifecycle: lifecycle, counters: counters, helper: keySets.helper),
        BackupSource(parts, lifecycle: lifecycle, shards: sheets),
        tenants, unmoved, ledger, guards,
        ListenerNotes(
            parts.loop, registry: registry, agents: memory.agents, reporter: reporter, readiness: readiness, cluster: currentCluster),
        ReleaseWatch(records: parts.records) { [unowned self] in features.flatMap { $0.rollbackObstacles } },
        FormatFile(in: parts.state),
        GuardProblems(lifecycle: lifecycle), standIns,
        tokens, keyChange, events, commands,
    ]
    private(set) lazy var tenants = TenantStore(
        parts, lifecycle: lifecycle, keySets: keySets, configurator: configurator, usage: usage)
    private lazy var reloader = Reloader(
        parts, lifecycle: lifecycle, pool: pool, registry: registry, ports: portUpdater, tenants: tenants, keySets: keySets,
        revocations: revocations, configurator: configurator, owners: ownerTable, cluster: currentCluster,
        portsMoved: { [unowned self] in logServing("server ports") })
    private lazy var handover = Handover(
        parts, lifecycle: lifecycle, identity: identity, memory: memory, registry: registry, pool: pool, keySets: keySets,
        readiness: readiness, dials: dials, cluster: currentCluster, controlServer: { [unowned self] in controlServer },
        stopClocks: { [unowned self] in stopClocks() })
    private(set) lazy var upgrader = Upgrader(
        parts, lifecycle: lifecycle, handover: handover, reloader: reloader, tenants: tenants, keys: keys, revocations: revocations,
        work: RunningWork(parts, features: features, disconnects: disconnects), features: features, cluster: currentCluster)
    private lazy var status = StatusService(
        parts, lifecycle: lifecycle, identity: identity, memory: memory, traffic: traffic, registry: registry, inquiries: inquiries,
        readiness: readiness,
        problems: ProblemWatch(
            parts, lifecycle: lifecycle, memory: memory, registry: registry, pool: pool, features: features,
            cluster: currentCluster),
        features: features, cluster: currentCluster, explainOutage: events.explain)
    private lazy var disconnects = DisconnectService(
        parts, lifecycle: lifecycle, processes: processes, inquiries: inquiries, cluster: currentCluster)
    private(set) lazy var commands: APIRouter = APIRouter(parts, lifecycle: lifecycle) { [unowned self] in operationSources }

    private var operationSources: [any OperationSource] {
        let usage = ClusterUsage(parts, sheets)
        let tenants = TenantOperations(
            records: parts.records, lifecycle: lifecycle, registry: registry, store: self.tenants, unmoved: unmoved, owners: owners,
            usage: usage, reporter: reporter, tokens: tokens, keyChange: keyChange)
        let sources: [any OperationSource] = [
            UserOperations(
                store: owners, tokenEnd: { [events] in events.tokenEnd(ofUser: $0.user.name, at: $0.online) },
                heldTokens: tokens.warnings, readFiles: inviteKeys.refresh(then:)),
            RuleOperations(
                records: parts.records, lifecycle: lifecycle, registry: registry, guards: guards, shared: sharedSettings, owners: owners,
                reporter: reporter),
            ExplainOperation(
                registry: registry, inquiries: inquiries, reporter: reporter,
                survey: AgentGuardSurvey(parts, registry: registry, demands: guardDemands, cluster: currentCluster)),
            ApplyOperations(
                parts: parts, editor: editor, shared: sharedSettings, ledger: ledger, tenants: self.tenants, reporter: reporter,
                registry: registry, owners: owners),
            ExportOperation(editor: editor, shared: sharedSettings), tenants,
            TenantImportOperations(parts: parts, lifecycle: lifecycle, store: self.tenants, owners: owners),
            RevocationOperations(store: owners, hasTenant: tenants.exists, agents: fleet.agents, tokens: tokens),
            NodeOperations(
                lifecycle: lifecycle, readiness: readiness, reloader: reloader, upgrader: upgrader, disconnects: disconnects,
                selfChecker: SelfChecker(parts), membership: membership),
            status, usage,
            MemberOperations(membership: membership, records: parts.records),
        ]
        return sources + features.compactMap { $0 as? any OperationSource }
    }

    /// How often the loop's counters are copied to where they are read.
    private static let publishEvery = Duration.seconds(5)

    /// Makes the counters' memory; nothing is started yet.
    init(_ parts: NodeParts, setup: GenerationSetup) throws(SystemError) {
        self.parts = parts
        let slabs = SlabPool.count(workers: setup.workers)
        let shared = try SharedMemory(name: "piko-counters", size: Counters.memoryBytes(slabs: slabs))
        let region = CounterRegion(formatting: shared.region, layout: Counters.layout, slabs: slabs)
        traffic = NamedTraffic(formatting: shared.region, behind: region)
        memory = try NodeMemory(
            counters: shared, region: region, quotas: try QuotaMemory(slabs: slabs), agents: try AgentMemory(slabs: slabs),
            usage: try UsageMemory())
        let own = region.slab(0)
        own.owner = 0
        counters = Counters(slab: own)
        let machine = SupervisorMachine(workers: setup.workers, policy: setup.policy)
        lifecycle = Lifecycle(parts.loop, machine, setups: [machine.currentGeneration: setup])
        identity = NodeIdentity()
        registry = Registry(
            parts.loop, RoutingTable(), processes: ProcessTable(parts.loop, program: parts.program), counters: counters)
        connectPool()
        connectParts()
    }

    /// A node that was taken over from another program.
    init(_ parts: NodeParts, taking state: TakenState, memory: NodeMemory) {
        self.parts = parts
        self.memory = memory
        traffic = NamedTraffic(opening: memory.counters.region, behind: memory.region)
        counters = Counters(slab: memory.region.slab(0))
        let machine = SupervisorMachine(
            adopting: state.workers.map {
                .init(
                    worker: $0.worker, generation: $0.generation, place: $0.place, isLeaving: $0.isLeaving, isCut: $0.isCut,
                    isParting: $0.isParting, deadline: $0.deadline)
            },
            current: state.currentGeneration, nextGeneration: state.nextGeneration, nextWorker: state.nextWorker,
            workers: state.setup.workers, policy: state.setup.policy, now: parts.loop.now)
        let setup = state.setup.with(credentials: try? NodeCredentials(reading: state.setup.config))
        // Workers of all generations have the current configuration.
        let setups = Dictionary(([state.currentGeneration] + state.workers.map(\.generation)).map { ($0, setup) }) { first, _ in first }
        lifecycle = Lifecycle(parts.loop, machine, setups: setups)
        var routes = RoutingTable(taking: state.tunnels, version: state.routesVersion)
        routes.take(state.losses)
        identity = NodeIdentity(started: state.started, directKey: state.directKey)
        registry = Registry(parts.loop, routes, processes: ProcessTable(parts.loop, program: parts.program), counters: counters)
        connectPool()
        lostWorkers = pool.adoptWorkers(of: state)
        if state.wasAccepting { acceptQueued = { [unowned self] in ports.acceptQueued(pool.dispatcher, counters: counters) } }
        connectParts()
        readiness.resume(isOutOfUse: state.isOutOfUse)
    }

    private func connectPool() {
        parts.log.counters = counters
        registry.nodesChanged = { [unowned pool] nodes in
            pool.dispatcher.gate.clients.nodes = Set(nodes.compactMap { $0.proxyAddress?.ip })
        }
        pool.configureLimits(setup.config)
    }

    private func connectParts() {
        acceptQueued()
        parts.state.path = { [unowned lifecycle] in lifecycle.setup.config.stateFolder }
        parts.records.open()
        acceptQueued()
        readiness.areSettingsInForce = { [unowned self] in sharedSettings.areInForce }
        readiness.acceptFailed = { [unowned self] in acceptFailed($0) }
        configurator.changed = { [unowned self] in configurationChanged() }
        leases.disconnect = { [unowned self] in disconnects.carryOut($0.text, from: registry.nodeID) }
        leases.hasEndedTenant = { [unowned self] in TenantClaimTags(stored: tenants.stored, map: parts.records.map).hasEnded($0) }
        leases.routeReports = { [unowned self] in standIns.reports() }
        leases.tenantNames = { [unowned self] in tenants.recordedNames }
        acceptQueued()
        tenants.claims = { [unowned self] in Array(leases.store.index.records.values) }
        ownerTable.absent = { [unowned self] in tenants.blockedOwners }
        tenants.tenantEnded = { [unowned self] in leases.tenantEnded($0, succeeded: $1) }
        acceptQueued()
        keySets.changed = { [unowned self] in if !lifecycle.isFrozen { keys.refresh() } }
        lifecycle.startWorker = { [unowned pool] in pool.start($0, $1, $2, backend: $3.config.server.ioBackend.rawValue) }
        lifecycle.perform = { [unowned self] in perform($0) }
        publisher = CallbackTimer(loop) { [unowned self] in publishLoop() }
        keyTimer = CallbackTimer(loop) { [unowned self] in
            keys.refresh()
            tenants.refresh()
            domain.refresh(setup.config)
            keyTimer?.schedule(after: TokenKeyring.refreshEvery)
        }
    }

    /// A reload may wait for files, because it can name new ones. A change of tenants may not.
    private func configurationChanged() {
        let tell = { [features] in for feature in features { feature.configurationChanged() } }
        if tenants.isUpdating { tell() } else { parts.disk.waiting(tell) }
    }

    var loop: Loop { parts.loop }
    var log: Logger { parts.log }
    var ports: ListenerTable { parts.ports }
    var processes: ProcessTable { registry.processes }
    var machine: SupervisorMachine { lifecycle.machine }
    var setup: GenerationSetup { lifecycle.setup }
    /// Parts get the cluster through a function, because it is created after them.
    private var currentCluster: () -> Cluster? { { [unowned self] in cluster } }

    // MARK: Life

    /// Starts the workers. From here on the machine decides.
    func start(_ controlServer: ControlServer?) {
        self.controlServer = controlServer
        parts.records.holdsReadiness = true
        if !setup.config.stateFolder.isEmpty { readiness.holdVisitors() }
        runClocks()
        cluster?.start()
        keySets.want(setup.config)
        // An agent that comes before the keys would be told that its token is no good.
        keySets.whenTried { [unowned self] in if !readiness.isEnding { lifecycle.handle(.begin) } }
    }

    func runClocks() {
        publishLoop()
        setup.reportTolerated(log)
        tenants.reportProblems()
        setup.reportWarnings(log)
        setup.reportOpenPorts(log)
        domain.refresh(setup.config)
        tls.start()
        pool.watch()
        revocations.start()
        parts.records.changed = { [features] keys in for feature in features { feature.recordsChanged(keys) } }
        // A listed token that an agent uses gets one warning, with the list's advice.
        events.adviseRenewal { [unowned tokens] in tokens.renewal(ofToken: $0, tenant: $1) }
        tokens.withoutConnected = events.withoutConnected
        for feature in features {
            acceptQueued()
            feature.start()
        }
        // Workers that were taken over still have the previous program's answer.
        readiness.announce()
        portUpdater.chooseCongestionControl()
        keyTimer?.schedule(after: TokenKeyring.refreshEvery)
        lifecycle.clock.schedule(at: machine.nextDeadline)
        parts.disk.mayWait = false
    }

    /// Nothing happens by itself any more: another program takes over.
    private func stopClocks() {
        parts.disk.mayWait = true
        tls.stop()
        pool.stopWatching()
        lifecycle.clock.cancel()
        publisher?.cancel()
        keyTimer?.cancel()
        revocations.stop()
        for feature in features.reversed() { feature.stop() }
        parts.state.stop()
    }

    /// A signal came.
    func handle(signal: Int32) {
        if lifecycle.isFrozen {
            handover.lateSignals.append(signal)
            return
        }
        switch signal {
        case ChangeSignal.reload: commands.signalled("reload")
        case ChangeSignal.upgrade: commands.signalled("upgrade")
        default: terminate()
        }
    }

    /// Ends the node in good order.
    private func terminate() {
        historyWait.noteStop(gracePeriod: lifecycle.setup.policy.gracePeriod)
        lifecycle.terminate(announceTime: cluster?.announceTime ?? .zero)
    }

    /// Ends the node in good order, as one that failed.
    func end(status: Int32) {
        exitCode = status
        terminate()
    }

    private func perform(_ action: SupervisorAction) {
        switch action {
        case .start: preconditionFailure("started by startWorker")
        case .serve: serve()
        case .switchOver(let generation): switchOver(generation)
        case .reloadFailed(let failure): reloader.generationFailed(failure)
        case .announceReady(let ready): readinessChanged(ready)
        case .sendAgentsAway:
            ports.close { $0 == .upstream || $0 == .tcp }
            readiness.shutdownDelayEnded()
            departures.begin(processes.workers)
        case .stopAccepting:
            ports.close(where: \.carriesTraffic)
            readiness.shutdownDelayEnded()
        case .retire(let worker, let time): tell(worker, .retire(milliseconds: time.clampedNanoseconds / 1_000_000))
        case .part(let worker):
            // The worker itself hears of it, too: it waits for the word of its siblings then.
            for other in processes.workers where other.isLinked { other.link.send(.siblingRetires(worker: worker)) }
        case .drain(let worker, let time): tell(worker, .drain(milliseconds: time.clampedNanoseconds / 1_000_000))
        case .shutdown(let worker):
            pool.stopServing(worker)
            tell(worker, .shutdown)
        case .kill(let worker): pool.kill(worker)
        case .abortStart(let worker, let time): pool.abortStart(of: worker, after: time)
        case .generationEnded(let generation):
            lifecycle.setups[generation] = nil
            log.info(.server, "the last worker of an old generation has ended") { $0.field("generation", UInt64(generation)) }
        case .giveUp:
            log.error(.server, "giving up: workers keep exiting before they are ready; see the log lines above")
        case .exit(let code):
            controlServer?.close()
            if code != 0 { exitCode = code }
            guard let cluster else { return ended() }
            historyWait.run { [unowned self] in cluster.leave { [unowned self] in ended() } }
        }
    }

    private func tell(_ worker: UInt32, _ message: ControlMessage) { processes[worker]?.link.send(message) }

    private func ended() {
        parts.disk.mayWait = true
        usage.update()
        for feature in features.reversed() { feature.stop() }
        parts.state.stop()
        log.info(.server, "server ended")
        loop.stop()
    }

    private func serve() {
        do throws(SystemError) {
            try ports.accept(pool.dispatcher, counters: counters, log: log)
        } catch {
            return acceptFailed(error)
        }
        logServing("server ready")
        StartBanner.show(setup.config, ports)
        parts.services.ready(status: "serving")
    }

    private func acceptFailed(_ error: SystemError) {
        log.error(.server, "cannot accept connections") { $0.field("err", error.description) }
        exitCode = 1
        loop.stop()
    }

    /// The workers of the generation get all new connections from now on.
    private func switchOver(_ generation: UInt32) {
        pool.switchOver(generation)
        if let setup = lifecycle.setups[generation] { pool.configureLimits(setup.config) }
        reloader.generationServes()
        pool.dispatcher.workerServes()
    }

    private func logServing(_ text: StaticString) {
        log.info(.server, text) {
            for kind in ListenerKind.allCases {
                $0.field(kind.addressField, ports.addresses(kind).map(\.description).joined(separator: " "))
            }
            if let cluster { $0.field("gossip_addr", cluster.gossipAddress.description) }
            $0.field("workers", setup.workers)
            if let path = controlServer?.path { $0.field("control_socket", path) }
        }
    }

    private func readinessChanged(_ ready: Bool) {
        readiness.setReady(ready)
        if ready { return }
        parts.services.stopping(status: "draining")
        if case .upgrading(let task) = lifecycle.change { task.abandon("the node is shutting down") }
        log.info(.server, "draining") {
            $0.field("grace_period", setup.config.gracePeriod)
            if setup.config.shutdownDelay > .zero { $0.field("shutdown_delay", setup.config.shutdownDelay) }
        }
    }

    private func publishLoop() {
        let loop = loop.counters
        counters.setLoop(
            turns: loop.turns, events: loop.events, systemCalls: loop.systemCalls, staleCompletions: loop.staleCompletions,
            bufferShortages: loop.receiveBufferShortages, handlesOpen: loop.handlesOpen,
            handlesLingering: loop.handlesLingering, outputBytes: loop.outputBytes, outputChunks: loop.outputChunks,
            pumpBytesCopied: loop.pumpBytesCopied, pumpBytesSpliced: loop.pumpBytesSpliced,
            pipeShortages: loop.pipeShortages, pumps: loop.pumps, pipes: loop.pipes)
        counters.set(.loopTurn, self.loop.turnTimes.counts)
        usage.update(tenants: setup.config.upstream.tenants.map(\.id))
        parts.state.refresh()
        events.nodeProblems = status.sample().filter(\.makesEvent)
        publisher?.schedule(after: Self.publishEvery)
    }
}

extension Node: ClusterOwner {
    var isReady: Bool { readiness.isReady }
    var isLeaving: Bool { readiness.isLeaving }
    func announceReadiness() { readiness.reconsider() }
    func clusterChanged(_ event: ClusterEvent) {
        for feature in features { feature.clusterChanged(event) }
        if case .membersChanged = event { readiness.reconsider() }
    }
    func carryOut(_ order: String, from other: String) { disconnects.carryOut(order, from: other) }
}

// MARK: - What workers say

extension Node: WorkerPoolOwner {
    func workerEnded(_ process: WorkerProcess, _ status: ExitStatus) {
        let worker = process.worker
        dials.workerEnded(worker)
        for feature in features { feature.workerEnded(worker) }
        inquiries.workerEnded(worker)
        departures.settled(worker)
        reloader.workerEnded(worker, status)
        if case .adapting(let task) = lifecycle.change { task.settled(worker) }
        if lifecycle.isFrozen {
            handover.workerEnded(worker)
            return
        }
        pool.changed()
        lifecycle.handle(.workerEnded(worker))
    }

    func resend(_ part: MissedPart, to process: WorkerProcess) {
        if part == .credentials, let setup = lifecycle.setups[process.generation] { tls.give(setup, to: process) }
        for feature in features { feature.resend(part, to: process) }
    }

    func linkGreeted(_ link: WorkerLink) {
        configurator.configure(link)
        guard let process = processes[link.worker] else { return }
        for feature in features { feature.workerJoined(process) }
    }

    func linkFailed(_ link: WorkerLink, reason: String) {
        guard let process = processes[link.worker] else { return }
        pool.stopServing(process.worker)
        // One that was told to end closes its socket before it exits, and has its time for that. When a worker just
        // ended by itself, the kill does nothing and the news of its end is on its way.
        if !machine.isLeaving(process.worker) {
            counters.add(.controlErrors)
            log.debug(.server, "lost the connection to a worker") {
                $0.field("lost_worker", UInt64(process.worker))
                $0.field("err", reason)
            }
            process.child.signal(EndSignal.kill)
        }
    }

    private func becameReady(_ process: WorkerProcess) {
        guard machine.isStarting(process.worker), pool.becameReady(process) else { return }
        readiness.workerBecameReady(process.link)
        lifecycle.handle(.workerReady(process.worker))
        ProcessorTurns.hurry(process.child.pid)
        if process.isServing { pool.dispatcher.workerServes() }
    }

    func link(_ link: WorkerLink, received message: ControlMessage) {
        guard let process = processes[link.worker] else { return }
        // Any message shows that the worker runs. In a burst, our ping may wait behind thousands of others.
        process.ponged = process.pinged
        if let request = FeatureRequest(message, link.receivedFields) {
            for feature in features { feature.receive(request, from: process) }
            return
        }
        switch message {
        case .workerReady: becameReady(process)
        case .register(let tunnel, let endpoint, let kind, let quotas):
            if guardDemands.refuses(tunnel, of: endpoint, kind, quotas, at: process) { return }
            if !leases.register(process, tunnel, endpoint, kind, quotas) { linkFailed(link, reason: "registered tunnel \(tunnel) twice") }
            guard registry.routes.contains(worker: process.worker, tunnel: tunnel) else { return }
            for feature in features { feature.tunnelRegistered(tunnel, endpoint: endpoint, at: process) }
        case .release(let tunnel): registry.routes.release(worker: process.worker, tunnel: tunnel)
        case .unregister(let tunnel, let endpoint):
            let isDataPool = registry.routes.kind(worker: process.worker, tunnel: tunnel) == .dataConnections
            registry.unregister(process, tunnel, endpoint)
            if isDataPool { return }
            for feature in features { feature.tunnelUnregistered(tunnel, endpoint: endpoint, at: process) }
        case .lookup(let endpoint): registry.answer(link, lookup: endpoint, takesStranded: readiness.takesStrandedAgents)
        case .dial(let request, let id): dials.dial(link, request, id)
        case .dialAdmin(let request, let id): dials.dialAdmin(link, request, id, otherwise: adminRelay)
        case .reportRequest(let request, let path): commands.report(path, to: process, request: request)
        case .statusRequest(let request, let kind): status.answer(link, request, kind)
        case .inquiryPage(let request, let bytes, let last): inquiries.page(from: process.worker, request, bytes, isLast: last)
        case .drained where link.receivedFields.isShuttingDown: departures.settled(process.worker)
        case .drained:
            if lifecycle.isFrozen { process.hasDrained = true } else { lifecycle.handle(.workerDrained(process.worker)) }
        case .pong: pool.note(MissedPart(link.receivedFields), missedBy: process)
        case .offers, .portLoan, .login, .apiCall: break
        case .applied(let generation):
            if case .adapting(let task) = lifecycle.change, generation == process.generation { task.settled(process.worker) }
        case .keyMissing(let port): keys.keyIsMissing(at: port)
        case .clients(let listener, let came, let went):
            pool.dispatcher.gate.clients.changed(process.worker, listener, came: came, went: went)
        case .hello, .configure, .settings, .tenant, .hostRoutes, .leases, .apply, .revoked, .accepted, .sibling, .siblingGone, .routes, .routeChanged,
            .registered, .refused, .users,
            .statusPage, .ready, .drain, .shutdown, .retire, .siblingRetires, .admitTunnels, .ping, .node,
            .nodeGone, .dialed, .dialFailed, .shed, .reportPage, .inquire, .tokenKeys, .credentials, .move, .moveData, .agentLeft,
            .moveStreams, .moveSession, .sessionTaken,
            .noMore:
            preconditionFailure("decoded as a worker's message")
        }
    }
}
