// One server node: performs what the `SupervisorMachine` decides about its workers, and gives each part what others say.
//
// Workers are in Workers/, who serves which endpoint in Routes/, the ports in Ports/, the cluster in Cluster/, changes of configuration and
// program in Reload/. Everything runs on one loop, and touches no byte of a client or an agent.

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry

/// One server node.
final class Node {
    let parts: NodeParts
    let counters: Counters
    let memory: NodeMemory
    /// The traffic of endpoints; nil in memory that a program without it made.
    let traffic: NamedTraffic?
    let registry: Registry
    private(set) var pool: WorkerPool!
    private(set) lazy var inquiries = Inquiries(loop)
    private(set) var machine: SupervisorMachine
    /// The configurations of the generations that live.
    var setups: [UInt32: GenerationSetup]
    let started: UInt64
    /// Of the credentials for data connections. They end with the node, as the sessions do that they were made for.
    let directKey: [UInt8]
    private(set) var tls: NodeTLS!
    /// Connections to other nodes that are being made.
    let dials: NodeDialer
    /// The node as a member of its cluster; nil only in a program that took a node over and could not have the gossip port.
    var cluster: Cluster?
    var controlServer: ControlServer?
    /// Tenants in files of their own, whether their changes wait to be applied, and the errors that were logged.
    var tenantFolder = TenantFolder()
    var hasChangedTenants = false
    /// Whether an update of tenants runs, and the reloads and upgrades that wait for its end.
    var isUpdatingTenants = false
    var afterTenants: [() -> Void] = []
    var reportedTenantProblems: [TenantFolder.Problem] = []
    /// Tokens that are not accepted any more.
    var revocations: RevocationList
    var revocationTimer: CallbackTimer?
    /// The traffic of the last hour.
    private(set) var history = LoadHistory()
    /// Whether one was ever chosen for agents' connections.
    var hasChosenCongestionControl = false
    /// What the node is changing into.
    var change = NodeChange.none
    /// What it knows of the program before it, and of the one after.
    var handover = Handover()
    private var clock: CallbackTimer?
    private var publisher: CallbackTimer?
    private var keyTimer: CallbackTimer?
    /// Key sets that are fetched.
    private(set) lazy var keySets = KeySets(loop, log: log) { [unowned self] in ("\(parts.folder)/piko", processes.confinement.user) }
    /// Whether the machine would have the node ready, and whether people took it out of use.
    private var mayBeReady = false
    private(set) var isOutOfUse = false
    /// Whether the node was told to end.
    private var isEnding = false
    /// Workers are told to send their agents elsewhere once other nodes know.
    private var outOfUseTimer: CallbackTimer?
    /// What the process ends with.
    private(set) var exitCode: Int32 = 0

    /// How often the loop's counters are copied to where they are read.
    private static let publishEvery = Duration.seconds(5)

    /// Makes the counters' memory; nothing is started yet.
    init(_ parts: NodeParts, setup: GenerationSetup) throws(SystemError) {
        self.parts = parts
        let slabs = SlabPool.count(workers: setup.workers)
        let shared = try SharedMemory(name: "piko-counters", size: Counters.memoryBytes(slabs: slabs))
        let region = CounterRegion(formatting: shared.region, layout: Counters.layout, slabs: slabs)
        traffic = NamedTraffic(formatting: shared.region, behind: region)
        memory = NodeMemory(counters: shared, region: region, quotas: try QuotaMemory(slabs: slabs), agents: try AgentMemory(slabs: slabs),
            usage: try UsageMemory())
        let own = region.slab(0)
        own.owner = 0
        counters = Counters(slab: own)
        machine = SupervisorMachine(workers: setup.workers, policy: setup.policy)
        setups = [machine.currentGeneration: setup]
        revocations = RevocationList(setup.config)
        dials = NodeDialer(parts.loop)
        started = SystemClock.unixNanoseconds
        directKey = Random.bytes(ControlLimits.keyBytes)
        registry = Registry(
            parts.loop, RoutingTable(), processes: ProcessTable(parts.loop, program: parts.program), counters: counters)
        connectParts()
    }

    /// A node that was taken over from another program. Its workers are added afterwards.
    init(_ parts: NodeParts, taking state: TakenState, memory: NodeMemory) {
        self.parts = parts
        self.memory = memory
        traffic = NamedTraffic(opening: memory.counters.region, behind: memory.region)
        counters = Counters(slab: memory.region.slab(0))
        machine = SupervisorMachine(
            adopting: state.workers.map {
                .init(
                    worker: $0.worker, generation: $0.generation, place: $0.place, isLeaving: $0.isLeaving, isCut: $0.isCut,
                    isParting: $0.isParting, deadline: $0.deadline)
            },
            current: state.currentGeneration, nextGeneration: state.nextGeneration, nextWorker: state.nextWorker,
            workers: state.setup.workers, policy: state.setup.policy, now: parts.loop.now)
        revocations = RevocationList(state.setup.config)
        var setup = state.setup
        setup.credentials = try? NodeCredentials(reading: setup.config)
        // Workers of all generations have the current configuration, if they can apply one.
        setups = Dictionary(([state.currentGeneration] + state.workers.map(\.generation)).map { ($0, setup) }) { first, _ in first }
        var routes = RoutingTable(taking: state.tunnels, version: state.routesVersion)
        routes.remote.assumeAllAsked()
        dials = NodeDialer(parts.loop)
        started = state.started
        directKey = state.directKey
        isOutOfUse = state.isOutOfUse
        mayBeReady = true
        registry = Registry(parts.loop, routes, processes: ProcessTable(parts.loop, program: parts.program), counters: counters)
        connectParts()
    }

    private func connectParts() {
        parts.log.counters = counters
        pool = WorkerPool(parts, memory, counters: counters, registry: registry, owner: self)
        registry.nodesChanged = { [unowned pool = pool!] nodes in
            pool.dispatcher.gate.clients.nodes = Set(nodes.compactMap { $0.proxyAddress?.ip })
        }
        configureLimits(setup.config)
        tls = NodeTLS(self)
        keySets.changed = { [unowned self] in if !handover.isFrozen { refreshTokenKeys() } }
        clock = CallbackTimer(loop) { [unowned self] in handle(.tick) }
        publisher = CallbackTimer(loop) { [unowned self] in publishLoop() }
        keyTimer = CallbackTimer(loop) { [unowned self] in
            refreshTokenKeys()
            refreshTenants()
            keyTimer?.schedule(after: TokenKeyring.refreshEvery)
        }
    }

    func configureLimits(_ config: ServerConfig) {
        pool.dispatcher.gate.configure(config)
        registry.configure(config)
    }

    var loop: Loop { parts.loop }
    var log: Logger { parts.log }
    var ports: ListenerTable { parts.ports }
    var processes: ProcessTable { registry.processes }

    /// The configuration that new connections are served with.
    var setup: GenerationSetup {
        guard let setup = setups[machine.currentGeneration] else { preconditionFailure("a generation without its configuration") }
        return setup
    }

    /// Whether `/ready` says that the node is.
    var isReady: Bool { mayBeReady && !isOutOfUse && !(cluster?.join.holdsReadiness ?? false) }

    /// Whether other nodes should choose others.
    var isLeaving: Bool { isOutOfUse || isEnding }

    // MARK: Life

    /// Starts the workers. From here on the machine decides.
    func start(_ controlServer: ControlServer?) {
        self.controlServer = controlServer
        runClocks()
        cluster?.start()
        keySets.want(setup.config)
        // An agent that comes before the keys would be told that its token is no good.
        keySets.whenTried { [unowned self] in if !isEnding { handle(.begin) } }
    }

    func runClocks() {
        publishLoop()
        tls.start()
        pool.watch()
        watchRevocations()
        chooseCongestionControl()
        keyTimer?.schedule(after: TokenKeyring.refreshEvery)
        clock?.schedule(at: machine.nextDeadline)
    }

    /// Nothing happens by itself any more: another program takes over.
    func stopClocks() {
        tls.stop()
        pool.stopWatching()
        clock?.cancel()
        publisher?.cancel()
        keyTimer?.cancel()
        revocationTimer?.cancel()
    }

    /// Gives an event to the machine and does what it says.
    func handle(_ event: SupervisorEvent) {
        if handover.isFrozen { return }
        var failed: [UInt32] = []
        for action in machine.handle(event, now: loop.now) where !handover.isFrozen {
            if case .start(let worker, let generation, let place) = action {
                guard let setup = setups[generation] else { preconditionFailure("a generation without its configuration") }
                if !pool.start(worker, generation, place, backend: setup.config.server.ioBackend.rawValue) { failed.append(worker) }
            } else {
                perform(action)
            }
        }
        clock?.schedule(at: machine.nextDeadline)
        for worker in failed { handle(.workerEnded(worker)) }
    }

    /// A signal came.
    func handle(signal: Int32) {
        if handover.isFrozen {
            handover.lateSignals.append(signal)
            return
        }
        switch signal {
        case ChangeSignal.reload: reload { _ in }
        case ChangeSignal.upgrade: startUpgrade(to: nil) { _ in }
        default: terminate()
        }
    }

    /// Ends the node in good order.
    private func terminate() {
        machine.announceTime = cluster?.announceTime ?? .zero
        handle(.terminate)
    }

    /// Ends the node in good order, as one that failed.
    func end(status: Int32) {
        exitCode = status
        terminate()
    }

    private func perform(_ action: SupervisorAction) {
        switch action {
        case .start: preconditionFailure("started by handle")
        case .serve: serve()
        case .switchOver(let generation): switchOver(generation)
        case .reloadFailed(let failure): if case .reloading(let task) = change { task.failed(failure) }
        case .announceReady(let ready): readinessChanged(ready)
        case .stopAccepting: ports.closeAllButAdmin()
        case .retire(let worker, let time): tell(worker, .retire(milliseconds: time.clampedNanoseconds / 1_000_000))
        case .part(let worker):
            // The worker itself hears of it, too: it waits for the word of its siblings then.
            for other in processes.workers where other.isLinked { other.link.send(.siblingRetires(worker: worker)) }
        case .drain(let worker, let time): tell(worker, .drain(milliseconds: time.clampedNanoseconds / 1_000_000))
        case .shutdown(let worker):
            pool.stopServing(worker)
            tell(worker, .shutdown)
        case .kill(let worker):
            pool.stopServing(worker)
            processes[worker]?.child.signal(EndSignal.kill)
        case .generationEnded(let generation):
            setups[generation] = nil
            log.info(.server, "the last worker of an old generation has ended") { $0.field("generation", UInt64(generation)) }
        case .giveUp:
            log.error(.server, "giving up: workers keep exiting before they are ready; see the log lines above")
        case .exit(let code):
            controlServer?.close()
            if code != 0 { exitCode = code }
            guard let cluster else { return ended() }
            cluster.leave { [unowned self] in ended() }
        }
    }

    private func tell(_ worker: UInt32, _ message: ControlMessage) { processes[worker]?.link.send(message) }

    private func ended() {
        saveUsage(isDurable: true)
        log.info(.server, "server ended")
        loop.stop()
    }

    private func serve() {
        do throws(SystemError) {
            try ports.accept(pool.dispatcher, counters: counters, log: log)
        } catch {
            log.error(.server, "cannot accept connections") { $0.field("err", error.description) }
            exitCode = 1
            loop.stop()
            return
        }
        logServing("server ready")
        parts.services.ready(status: "serving")
    }

    /// The workers of the generation get all new connections from now on.
    private func switchOver(_ generation: UInt32) {
        pool.switchOver(generation)
        if let setup = setups[generation] { configureLimits(setup.config) }
        if case .reloading(let task) = change { task.succeeded() }
        pool.dispatcher.workerServes()
    }

    func logServing(_ text: StaticString) {
        log.info(.server, text) {
            for kind in ListenerKind.allCases {
                $0.field(kind.addressField, ports.addresses(kind).map(\.description).joined(separator: " "))
            }
            if let cluster { $0.field("gossip_addr", cluster.gossipAddress.description) }
            $0.field("workers", setup.workers)
            if let path = controlServer?.path { $0.field("control_socket", path) }
        }
    }

    // MARK: Readiness

    private func readinessChanged(_ ready: Bool) {
        mayBeReady = ready
        announceReadiness()
        if ready { return }
        isEnding = true
        cluster?.setDraining(true)
        parts.services.stopping(status: "draining")
        if case .upgrading(let task) = change { task.abandon("the node is shutting down") }
        log.info(.server, "draining") {
            $0.field("grace_period", setup.config.gracePeriod)
            if setup.config.shutdownDelay > .zero { $0.field("shutdown_delay", setup.config.shutdownDelay) }
        }
    }

    /// Tells the workers whether the node is ready.
    func announceReadiness() {
        for worker in processes.workers where worker.isLinked { worker.link.send(.ready(isReady)) }
    }

    /// Takes the node out of use, or back into it.
    func setOutOfUse(_ isOut: Bool) {
        guard isOut != isOutOfUse else { return }
        isOutOfUse = isOut
        log.info(.server, isOut ? "taken out of use" : "back in use")
        announceReadiness()
        cluster?.setDraining(isLeaving)
        outOfUseTimer = nil
        // Other nodes choose others before an agent leaves.
        guard isOut, let time = cluster?.announceTime, time > .zero else { return admitTunnels() }
        let timer = CallbackTimer(loop) { [unowned self] in admitTunnels() }
        timer.schedule(after: time)
        outOfUseTimer = timer
    }

    private func admitTunnels() {
        for worker in processes.workers where worker.isLinked { worker.link.send(.admitTunnels(!isOutOfUse)) }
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
        saveUsage()
        if history.isDue(self.loop.now) { history.note(clientTotals, at: self.loop.now, SystemClock.unixNanoseconds) }
        publisher?.schedule(after: Self.publishEvery)
    }

    /// Saves the totals of tenants, if the configuration says where.
    func saveUsage(isDurable: Bool = false) {
        memory.usage.save(in: setup.config.stateFolder, isDurable: isDurable, log: log)
    }
}

// MARK: - What workers say

extension Node: WorkerPoolOwner, ClusterOwner {
    func workerEnded(_ process: WorkerProcess, _ status: ExitStatus) {
        let worker = process.worker
        dials.workerEnded(worker)
        inquiries.workerEnded(worker)
        if case .reloading(let task) = change { task.workerEnded(worker, status) }
        if case .adapting(let task) = change { task.settled(worker) }
        if handover.isFrozen {
            handover.workerEnded(worker)
            return
        }
        pool.changed()
        handle(.workerEnded(worker))
    }

    func linkGreeted(_ link: WorkerLink) {
        guard let process = processes[link.worker], let setup = setups[process.generation] else { return }
        tls.give(setup, to: link)
        link.send(.configure(message(setup, for: process)), lending: [memory.counters.descriptor, memory.quotas.descriptor, memory.agents.descriptor, memory.usage.descriptor])
        for tenant in setup.config.upstream.tenants { link.send(tenant.message) }
        for message in setup.tokenKeys.messages(keySets) { link.send(message) }
        for message in revocations.messages(for: setup.config) { link.send(message) }
        link.send(.apply(generation: process.generation))
    }

    /// The configuration without its tenants, and the worker's place.
    func message(_ setup: GenerationSetup, for process: WorkerProcess) -> WorkerSetup {
        WorkerSetup(
            index: UInt32(process.place), generation: process.generation, worker: process.worker, slab: UInt32(process.slab),
            nodeStart: started, directKey: directKey, nodeID: registry.nodeID, clusterKeys: setup.clusterKeys, settings: setup.settings)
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
        guard machine.isStarting(process.worker) else { return }
        pool.becameReady(process)
        process.link.send(.ready(isReady))
        if isOutOfUse { process.link.send(.admitTunnels(false)) }
        handle(.workerReady(process.worker))
        ProcessorTurns.hurry(process.child.pid)
        if process.isServing { pool.dispatcher.workerServes() }
    }

    func link(_ link: WorkerLink, received message: ControlMessage) {
        guard let process = processes[link.worker] else { return }
        // Any message shows that the worker runs. In a burst, our ping may wait behind thousands of others.
        process.ponged = process.pinged
        switch message {
        case .workerReady: becameReady(process)
        case .register(let tunnel, let endpoint, let kind, let quotas):
            if !registry.register(process, tunnel, endpoint, kind, quotas) { linkFailed(link, reason: "registered tunnel \(tunnel) twice") }
        case .release(let tunnel): registry.routes.release(worker: process.worker, tunnel: tunnel)
        case .unregister(let tunnel, let endpoint): registry.unregister(process, tunnel, endpoint)
        case .lookup(let endpoint): registry.answer(link, lookup: endpoint)
        case .dial(let request, let id): dial(link, request, id)
        case .dialAdmin(let request, let id): dialAdmin(link, request, id)
        case .reportRequest(let request, let path): report(link, request, path)
        case .statusRequest(let request, let kind): answer(link, request, kind)
        case .inquiryPage(let request, let bytes, let last): inquiries.page(from: process.worker, request, bytes, isLast: last)
        case .drained:
            if handover.isFrozen { process.hasDrained = true } else { handle(.workerDrained(process.worker)) }
        case .pong: break
        case .applied(let generation): if case .adapting(let task) = change, generation == process.generation { task.settled(process.worker) }
        case .keyMissing(let port):
            if !handover.isFrozen, let url = setup.tokenKeys.fetchedURL(port) { keySets.keyIsMissing(url) }
        case .clients(let listener, let came, let went):
            pool.dispatcher.gate.clients.changed(process.worker, listener, came: came, went: went)
        case .hello, .configure, .settings, .tenant, .apply, .revoked, .accepted, .sibling, .siblingGone, .routes, .routeChanged,
            .registered, .refused,
            .statusPage, .ready, .drain, .shutdown, .retire, .siblingRetires, .admitTunnels, .ping, .node,
            .nodeGone, .dialed, .dialFailed, .shed, .reportPage, .inquire, .tokenKeys, .credentials, .move, .moveData, .agentLeft, .moveStreams, .moveSession, .sessionTaken,
            .noMore:
            preconditionFailure("decoded as a worker's message")
        }
    }
}
