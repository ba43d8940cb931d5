// An upgrade, on the side of the program that takes over: the rehearsal in a child, and the take-over itself.
//
// The new program serves from its first turn on, with the workers of before; then it goes over to workers of its own as in a
// reload. Should that fail, it executes the program before it again, which goes on as if nothing had been.

import PikoBase
import PikoConfig
import PikoControl
import PikoGossip
import PikoMemory
import PikoReactor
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

    // MARK: Rehearsal

    /// Tries everything that a take-over needs, on copies, and reports. The exit status.
    func rehearse(_ invocation: () throws -> Invocation) -> Int32 {
        var report = ByteBuffer()
        var status: Int32 = 0
        do {
            try Rehearsal.run(try invocation(), try state())
            JSONValue.object([
                JSONMember("ok", .bool(true)), JSONMember("version", .string(BuildInfo.version)), JSONMember("clusters", .bool(true)),
                JSONMember("quotas", .bool(true)),
                JSONMember("agents", .bool(true)), JSONMember("usage", .bool(true)),
            ]).write(into: &report)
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
    private let memory: SharedMemory
    private let quotas: QuotaMemory
    private let agents: AgentMemory
    private let usage: UsageMemory
    private var isReady = false
    private var failure: String?
    private var hasEnded = false

    private static let timeMax = Duration.seconds(15)

    static func run(_ invocation: Invocation, _ state: TakenState) throws {
        let config = try ServerConfig(invocation.strictly, environment: ProgramEnvironment.variables, read: FileContents.read)
        if let old = state.workers.first(where: { $0.protocolVersion < ControlLimits.protocolVersionMin }) {
            throw StateError(
                "a worker speaks control protocol \(old.protocolVersion), which version 0.1.0 and newer don't know; restart the server instead")
        }
        _ = RoutingTable(taking: state.tunnels, version: state.routesVersion)
        if state.cluster != nil {
            _ = try GossipMachine(
                snapshot: try Node.clusterSnapshot(TakeOverMode.rehearsalSnapshot), configuration: Cluster.configuration(config.cluster),
                seed: 1, now: SystemClock.now)
        }
        let loop = try NodeStart.makeLoop(config)
        SignalSource.ignorePipeSignal()
        let rehearsal = try Rehearsal(config)
        let program = HeldProgram(path: "piko-worker", adopting: OwnedDescriptor(TakeOverMode.rehearsalWorker))
        let processes = ProcessTable(loop, program: program)
        let log = Logger(settings: LogSettings(), clock: { SystemClock.unixNanoseconds }, sink: StandardErrorSink())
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

    private init(_ config: ServerConfig) throws(SystemError) {
        setup = GenerationSetup(config)
        memory = try SharedMemory(name: "piko-rehearsal", size: CounterRegion.byteCount(layout: Counters.layout, slabs: 2))
        _ = CounterRegion(formatting: memory.region, layout: Counters.layout, slabs: 2)
        quotas = try QuotaMemory(slabs: 2)
        agents = try AgentMemory(slabs: 2)
        usage = try UsageMemory()
    }

    func linkGreeted(_ link: WorkerLink) {
        let message = WorkerSetup(
            index: 0, generation: 1, worker: 1, slab: 1, nodeStart: 0, directKey: Random.bytes(ControlLimits.keyBytes),
            settings: setup.settings)
        link.send(.configure(message), lending: [memory.descriptor, quotas.descriptor, agents.descriptor, usage.descriptor])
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
    /// ESRCH.
    private static let noSuchProcess: Int32 = 3

    /// Takes up the workers, the ports and what waits, and serves.
    func resume(_ state: TakenState, _ controlServer: ControlServer?) throws(SystemError) {
        self.controlServer = controlServer
        var lost: [UInt32] = []
        for taken in state.workers {
            do throws(SystemError) {
                try pool.adopt(taken)
                processes[taken.worker]?.version = taken.version ?? state.writtenBy
            } catch {
                sayLost(taken, error)
                lost.append(taken.worker)
            }
        }
        for worker in lost { registry.remove(worker: worker) }
        pool.foldLost()
        registry.publish()
        keySets.take(state.keySets)
        keySets.want(setup.config)
        takeUpCluster(state)
        try ports.accept(pool.dispatcher, counters: counters, log: log)
        pool.changed()
        runClocks()
        parts.services.ready(status: "serving")
        for worker in lost { handle(.workerEnded(worker)) }
        handle(.begin)
        for taken in state.workers where taken.hasDrained { handle(.workerDrained(taken.worker)) }
        pool.dispatcher.take(waiting: state.waiting)
    }

    /// Goes on as the same member of the cluster, or, after a program that knew of none, begins as one.
    private func takeUpCluster(_ state: TakenState) {
        var config = state.setup.config
        // What that program did not know stands in the file alone.
        if state.cluster == nil, let file = try? readConfig() {
            config.cluster = file.cluster
            var known = state.setup.config
            known.cluster = file.cluster
            let credentials = setups[machine.currentGeneration]?.credentials
            setups[machine.currentGeneration] = GenerationSetup(known)
            setups[machine.currentGeneration]?.credentials = credentials
        }
        do {
            if let taken = state.cluster {
                let sockets = GossipSockets(
                    datagrams: OwnedDescriptor(taken.datagrams), listener: OwnedDescriptor(taken.listener))
                let snapshot = (try? Self.clusterSnapshot(taken.snapshot)) ?? []
                _ = OwnedDescriptor(taken.snapshot)
                cluster = try Cluster(self, config, sockets, taking: taken, snapshot: snapshot)
            } else {
                cluster = try Cluster(self, config, try GossipSockets.bind(loop, ports, config.cluster.gossip.bindAddress))
            }
            cluster?.start()
        } catch {
            log.error(.cluster, "this node is in no cluster until it is restarted") { $0.field("err", "\(error)") }
        }
    }

    static func clusterSnapshot(_ descriptor: Int32) throws(StateError) -> [UInt8] {
        var bytes = ByteBuffer()
        do throws(SystemError) {
            try MemoryFile.read(descriptor, bytesMax: TakeOver.bytesMax, into: &bytes)
        } catch {
            throw StateError("cannot read the cluster's state: \(error)")
        }
        return [UInt8](copying: bytes.span)
    }

    private func sayLost(_ taken: TakenState.Worker, _ error: SystemError) {
        // Programs before this one name workers that ended while they wrote.
        if error.code == Self.noSuchProcess {
            return log.log(taken.isLeaving ? .info : .warn, .server, "worker ended") {
                $0.field("ended_worker", UInt64(taken.worker))
                $0.field("pid", Int(taken.pid))
            }
        }
        log.error(.server, "a worker can't be taken over") {
            $0.field("lost_worker", UInt64(taken.worker))
            $0.field("err", error.description)
        }
    }

    /// Answers those who wait for the outcome: at once when the node was taken back, else when workers of this program serve.
    func settle(_ state: TakenState, _ takeOver: TakeOver, before: HeldProgram, workersBefore: HeldProgram) {
        defer { for signal in state.signals { handle(signal: signal) } }
        let answers = state.askers.compactMap { controlServer?.adopt(asker: OwnedDescriptor($0)) }
        func tell(_ answer: JSONValue) { for give in answers { give(answer) } }
        if takeOver.mode == .back {
            log.error(.server, "not upgraded; everything goes on as before") { $0.field("err", takeOver.reason) }
            return tell(.object([JSONMember("error", .string(takeOver.reason))]))
        }
        log.info(.server, "took the node over") { $0.field("from_version", state.writtenBy) }
        handover.programsBefore = (before, workersBefore)
        handover.settingsBefore = state.settings
        handover.nextKnowsClusters = state.cluster != nil
        handover.nextKnowsQuotas = state.quotas != nil
        handover.nextKnowsAgents = state.agents != nil
        handover.nextKnowsUsage = state.usage != nil
        let goBack = { [unowned self] (reason: String) in
            replace(with: before.description, .back, reason: reason)
        }
        do throws(ConfigError) {
            begin(try readConfigWithTenants(), .ofNewProgram, ReloadOutcome()) { [self] outcome in
                if let failure = outcome.failure {
                    // A node that was told to end meanwhile ends as this program.
                    if machine.isServing { goBack(failure) } else { tell(.object([JSONMember("error", .string(failure))])) }
                    return
                }
                handover.programsBefore = nil
                handover.nextKnowsQuotas = false
                handover.nextKnowsAgents = false
                handover.nextKnowsUsage = false
                handover.settingsBefore = nil
                parts.services.ready(status: "serving, version \(BuildInfo.version)")
                log.info(.server, "upgraded") { $0.field("version", BuildInfo.version) }
                tell(
                    .object([
                        JSONMember("version", .string(BuildInfo.version)), JSONMember("from_version", .string(state.writtenBy)),
                        JSONMember("generation", .integer(Int64(outcome.generation))),
                    ]))
            }
        } catch {
            goBack(error.description)
        }
    }
}
