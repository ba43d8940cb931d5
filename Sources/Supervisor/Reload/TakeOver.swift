// An upgrade, on the side of the program that takes over: the rehearsal in a child, and the take-over itself.
//
// The new program hands connections to the workers of before even while it loads; then it goes over to workers of its own as in a
// reload. Should that fail, it executes the program before it again, which goes on as if nothing had been.

import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoGossip
import PikoJSON
import PikoMemory
import PikoNodeState
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// What was left to this program by the one before.
struct TakeOver {
    let mode: TakeOverMode
    let reason: String
    private let descriptor: Int32

    /// From the environment, which is cleaned of it. Nil in a program that was started by people.
    init?() {
        let variables = ProgramEnvironment.variables
        guard let mode = variables[TakeOverMode.modeVariable].flatMap(TakeOverMode.init(rawValue:)) else { return nil }
        self.mode = mode
        reason = variables[TakeOverMode.reasonVariable] ?? ""
        descriptor = mode == .rehearse
            ? TakeOverMode.rehearsalState : variables[TakeOverMode.stateVariable].flatMap { Int32($0) } ?? -1
        ProgramEnvironment.remove([TakeOverMode.modeVariable, TakeOverMode.stateVariable, TakeOverMode.reasonVariable])
    }

    /// The state. Its descriptors are this program's from now on, and are inherited by nobody any more.
    func state() throws(StateError) -> TakenState {
        var bytes = ByteBuffer()
        do throws(SystemError) {
            try MemoryFile.read(descriptor, bytesMax: Self.bytesMax, into: &bytes)
        } catch {
            throw StateError("cannot read the state: \(error)")
        }
        let state = try TakenState(reading: bytes.span)
        if mode != .rehearse {
            _ = OwnedDescriptor(descriptor)
            for descriptor in state.descriptors { ProcessReplacement.keepToItself(descriptor) }
        }
        return state
    }

    static let bytesMax = 268_435_456

    static func clusterSnapshot(_ descriptor: Int32) throws(StateError) -> [UInt8] {
        var bytes = ByteBuffer()
        do throws(SystemError) {
            try MemoryFile.read(descriptor, bytesMax: TakeOver.bytesMax, into: &bytes)
        } catch {
            throw StateError("cannot read the cluster's state: \(error)")
        }
        return [UInt8](copying: bytes.span)
    }

    // MARK: Rehearsal

    /// Tries everything that a take-over needs, on copies, and reports. The exit status.
    func rehearse(_ invocation: () throws -> Invocation) -> Int32 {
        var report = ByteBuffer()
        var status: Int32 = 0
        do {
            try Rehearsal.run(try invocation(), try state())
            TrialReport.own.write(into: &report)
        } catch {
            JSONValue.object([JSONMember("error", .string("\(error)"))]).write(into: &report)
            status = 1
        }
        InheritedOutput.write(descriptor: TakeOverMode.rehearsalReport, bytes: report.span)
        return status
    }
}

/// The trial of a take-over: the configuration is read, a loop made, the state understood, and a worker started.
private final class Rehearsal: WorkerLinkOwner {
    private let setup: GenerationSetup
    private let memory: NodeMemory
    private var isReady = false
    private var failure: String?
    private var hasEnded = false

    private static let timeMax = Duration.seconds(15)

    static func run(_ invocation: Invocation, _ state: TakenState) throws {
        let members = try state.cluster == nil ? [] : members(state.setup.config)
        if let reason = PreviousRelease.obstacle(toTakingOver: state, members: members) { throw StateError(reason) }
        let stored = try StoredSettings(invocation.strictly, environment: ProgramEnvironment.variables)
        let config: ServerConfig = try stored.load(read: FileContents.read)
        try config.refuseUnmovedTenants()
        try TenantFolder.refuseEmptyAllowLists(in: config.upstream.tenantsFolder, environment: invocation.variables)
        let log = Logger(settings: LogSettings(), clock: { SystemClock.unixNanoseconds }, sink: StandardErrorSink.shared)
        try checkRunningSettings(state, next: config, log: log)
        _ = RoutingTable(taking: state.tunnels, version: state.routesVersion)
        try StateFolderAccess.requireFolder(of: config, ProgramEnvironment.variables)
        let loop = try NodeStart.makeLoop(config)
        try PublicGossip.checkMembers(members, config, loop)
        SignalSource.ignorePipeSignal()
        let rehearsal = try Rehearsal(config)
        let program = HeldProgram(path: "piko-worker", adopting: OwnedDescriptor(TakeOverMode.rehearsalWorker))
        let processes = ProcessTable(loop, program: program)
        processes.confinement = try WorkerConfinement(config, log: log)
        let counters = Counters()
        try processes.start(
            worker: 1, generation: 1, place: 0, slab: 1, backend: config.server.ioBackend.rawValue, counters: counters,
            owner: rehearsal
        ) { status in
            rehearsal.hasEnded = true
            if !rehearsal.isReady { rehearsal.failure = "its worker ended (\(status)); the log may say why" }
        }
        let deadline = loop.now + timeMax
        while !rehearsal.isReady, rehearsal.failure == nil, loop.now < deadline { loop.runTurn(until: deadline) }
        processes.workers.first?.link.send(.shutdown)
        if let failure = rehearsal.failure { throw StateError(failure) }
        if !rehearsal.isReady { throw StateError("its worker was not ready in time") }
        while !rehearsal.hasEnded, loop.now < deadline { loop.runTurn(until: deadline) }
    }

    /// The other nodes, as the running program knows them.
    private static func members(_ config: ServerConfig) throws -> [GossipNode] {
        let snapshot = try TakeOver.clusterSnapshot(TakeOverMode.rehearsalSnapshot)
        let machine = try GossipMachine(snapshot: snapshot, configuration: GossipConfiguration(config), seed: 1, now: SystemClock.now)
        return machine.nodes(now: SystemClock.now).dropFirst().map(\.node)
    }

    /// The takeover and the way back both begin with the settings in force, which may differ from the file's.
    private static func checkRunningSettings(_ state: TakenState, next: ServerConfig, log: Logger) throws(StateError) {
        let running: ServerConfig
        do {
            running = try ServerConfig(differing: state.settings)
            if running.server.user != next.server.user { _ = try WorkerConfinement(running, log: log) }
        } catch {
            throw StateError("the settings in force can't be used: \(error); correct them and reload first")
        }
        for folder in [running.stateFolder, next.stateFolder] {
            if let problem = StateFolderAccess.problem(of: folder) ?? FolderFormat.problem(of: folder) { throw StateError(problem) }
        }
        let need = DescriptorNeed(
            ports: DescriptorNeed.ports(of: running), workers: state.workers.count, newWorkers: GenerationSetup(next).workers)
        if let problem = need.problem(limit: System.raiseDescriptorLimit()) { throw StateError(problem) }
    }

    private init(_ config: ServerConfig) throws(SystemError) {
        setup = GenerationSetup(config)
        let counters = try SharedMemory(name: "piko-rehearsal", size: CounterRegion.byteCount(layout: Counters.layout, slabs: 2))
        memory = try NodeMemory(
            counters: counters, region: CounterRegion(formatting: counters.region, layout: Counters.layout, slabs: 2),
            quotas: QuotaMemory(slabs: 2), agents: AgentMemory(slabs: 2), usage: UsageMemory())
    }

    func linkGreeted(_ link: WorkerLink) {
        let message = WorkerSetup(
            index: 0, generation: 1, worker: 1, slab: 1, nodeStart: 0, directKey: Random.bytes(ControlLimits.keyBytes),
            settings: setup.settings)
        link.send(.configure(message), lending: memory.descriptors)
    }

    func link(_ link: WorkerLink, received message: ControlMessage) {
        if message == .workerReady { isReady = true }
    }

    func linkFailed(_ link: WorkerLink, reason: String) {
        if !isReady, failure == nil { failure = "its worker: \(reason)" }
    }
}

// MARK: - The node, taken over

extension Node {
    /// Takes up the cluster, the ports and what waits, and serves.
    func resume(_ state: TakenState, _ controlServer: ControlServer?, mode: TakeOverMode) throws(SystemError) {
        self.controlServer = controlServer
        keySets.take(state.keySets)
        keySets.want(setup.config)
        try takeUpCluster(state, mode: mode)
        try ports.accept(pool.dispatcher, counters: counters, log: log)
        pool.changed()
        runClocks()
        parts.services.ready(status: "serving")
        for worker in lostWorkers { lifecycle.handle(.workerEnded(worker)) }
        lifecycle.handle(.begin)
        for taken in state.workers where taken.hasDrained { lifecycle.handle(.workerDrained(taken.worker)) }
        pool.dispatcher.take(waiting: state.waiting)
    }

    /// Goes on as the same member of the cluster, or begins as one if the previous program could not open the gossip port.
    private func takeUpCluster(_ state: TakenState, mode: TakeOverMode) throws(SystemError) {
        let config = state.setup.config
        do {
            if let taken = state.cluster {
                let sockets = GossipSockets(
                    datagrams: OwnedDescriptor(taken.datagrams), listener: OwnedDescriptor(taken.listener))
                let snapshot = (try? TakeOver.clusterSnapshot(taken.snapshot)) ?? []
                _ = OwnedDescriptor(taken.snapshot)
                cluster = try Cluster(self, config, sockets, taking: taken, snapshot: snapshot)
            } else {
                cluster = try Cluster(self, config, try GossipSockets.bind(loop, ports, config.cluster.gossip.bindAddress))
            }
            cluster?.start()
        } catch {
            // The previous program can still go on as a member. After a rollback, serving alone is better than ending.
            if mode == .upgrade, state.cluster != nil, let error = error as? SystemError { throw error }
            log.error(.cluster, "this node is in no cluster until it is restarted") { $0.field("err", "\(error)") }
        }
    }

    /// Finishes the upgrade or rollback, then handles the signals that arrived during the handover.
    func settle(_ state: TakenState, _ takeOver: TakeOver, before: HeldProgram, workersBefore: HeldProgram) {
        let answers = state.askers.compactMap { controlServer?.adopt(asker: OwnedDescriptor($0)) }
        upgrader.settle(state, takeOver, before: before, workersBefore: workersBefore, answers: answers)
        for signal in state.signals { handle(signal: signal) }
    }
}
