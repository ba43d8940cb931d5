// Hands the node over to another supervisor program by exec, for an upgrade or a rollback.
//
// First the ports stop accepting, and accepted connections go to the workers. Then the control socket and the workers' sockets leave the
// loop. Nothing is lost: unread data waits in the kernel until the next program's first turn.

import Glibc
import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoMemory
import PikoReactor
import PikoTelemetry

/// How a program finds what the one before left to it.
enum TakeOverMode: String {
    /// In a child, with copies: try it, and report.
    case rehearse
    /// Take the node over.
    case upgrade
    /// Take it back: the new program could not.
    case back

    /// The environment variables.
    static let modeVariable = "PIKO_TAKE_OVER"
    static let stateVariable = "PIKO_TAKE_OVER_STATE"
    static let reasonVariable = "PIKO_TAKE_OVER_REASON"

    /// In a rehearsal: where the state, the worker program and the socket for the report are.
    static let rehearsalState: Int32 = 3
    static let rehearsalWorker: Int32 = 4
    static let rehearsalReport: Int32 = 5
    /// There when the state has a cluster: the gossip core's state.
    static let rehearsalSnapshot: Int32 = 6
}

extension TakenState {
    /// The state in a memory file.
    func memoryFile() throws(SystemError) -> OwnedDescriptor {
        var bytes = ByteBuffer()
        write(into: &bytes)
        return try MemoryFile.make(name: "piko-state", holding: bytes.span)
    }
}

/// Collects the node's state and replaces the running program.
final class Handover {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let identity: NodeIdentity
    private let memory: NodeMemory
    private let registry: Registry
    private let pool: WorkerPool
    private let keySets: KeySets
    private let readiness: Readiness
    private let dials: NodeDialer
    private let cluster: () -> Cluster?
    private let controlServer: () -> ControlServer?
    private let stopClocks: () -> Void
    /// Signals that arrived during the handover. The next program handles them.
    var lateSignals: [Int32] = []
    /// Must be called for each worker that exits during the handover.
    private(set) var workerEnded: (UInt32) -> Void = { _ in }
    private var timer: CallbackTimer?
    /// The next binaries, held open until the exec.
    private var next: (supervisor: HeldProgram, worker: HeldProgram)?
    /// The previous binaries and their settings, kept until the upgrade can no longer be rolled back. They may not know newer keys.
    private var previous: (supervisor: HeldProgram, worker: HeldProgram, settings: [(String, String)])?

    init(
        _ parts: NodeParts, lifecycle: Lifecycle, identity: NodeIdentity, memory: NodeMemory, registry: Registry, pool: WorkerPool,
        keySets: KeySets, readiness: Readiness, dials: NodeDialer, cluster: @escaping () -> Cluster?,
        controlServer: @escaping () -> ControlServer?, stopClocks: @escaping () -> Void
    ) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.identity = identity
        self.memory = memory
        self.registry = registry
        self.pool = pool
        self.keySets = keySets
        self.readiness = readiness
        self.dials = dials
        self.cluster = cluster
        self.controlServer = controlServer
        self.stopClocks = stopClocks
    }

    /// Executes a program that has passed its trial run.
    func upgrade(to supervisor: HeldProgram, worker: HeldProgram) {
        next = (supervisor, worker)
        replace(with: supervisor.description, .upgrade)
    }

    /// Why the next program would run out of descriptors, or nil.
    var descriptorProblem: String? {
        let limit = System.raiseDescriptorLimit()
        let need = DescriptorNeed(ports: parts.ports.count, workers: pool.processes.workers.count, newWorkers: lifecycle.setup.workers)
        if let problem = need.problem(limit: limit) { return problem }
        guard pool.dispatcher.waitingCount > need.connectionsMax(limit: limit) else { return nil }
        return "all workers are full, and there are too few file descriptors to hand over the waiting connections; try again later"
    }

    /// Reports waiting connections that could not be handed over.
    func report(dropped count: Int) {
        guard count > 0 else { return }
        Counters(slab: memory.region.slab(0)).add(.refusedByLimit, UInt64(count))
        parts.log.warn(.server, "out of descriptors during the handover; waiting connections were closed") {
            $0.field("connections", count)
            $0.field("hint", "raise the file limit (LimitNOFILE, ulimit -n) or server.workers")
        }
    }

    /// Remembers the program that wrote `state`.
    func keepForRollback(_ state: TakenState, supervisor: HeldProgram, worker: HeldProgram) {
        previous = (supervisor, worker, state.settings)
    }

    /// Forgets the previous program after a successful upgrade.
    func commit() { previous = nil }

    /// A snapshot of the state to hand over. The node keeps running.
    func state() -> TakenState {
        var state = TakenState(
            started: identity.started, directKey: identity.directKey, isOutOfUse: readiness.isOutOfUse,
            currentGeneration: lifecycle.machine.currentGeneration,
            nextGeneration: lifecycle.machine.numberOfNextGeneration, nextWorker: lifecycle.machine.nextWorker,
            routesVersion: registry.routes.lastVersion,
            settings: previous?.settings ?? lifecycle.setup.differing, counters: memory.counters.descriptor,
            supervisorProgram: parts.own.description, workerProgram: parts.program.description)
        state.wasAccepting = parts.ports.admitsTraffic
        state.tunnels = registry.routes.tunnels
        state.losses = registry.routes.losses
        state.quotas = memory.quotas.descriptor
        state.agents = memory.agents.descriptor
        state.usage = memory.usage.descriptor
        state.keySets = keySets.kept.filter { $0.bytes.count <= TakenState.keySetBytesMax }
        state.cluster = cluster()?.taken
        state.workers = pool.processes.workers.filter(\.isLinked).map { process in
            TakenState.Worker(
                worker: process.worker, generation: process.generation, place: process.place, slab: process.slab,
                pid: process.child.pid, link: -1, passed: process.passed,
                pinged: process.pinged, held: [], isLeaving: lifecycle.machine.isLeaving(process.worker),
                isCut: lifecycle.machine.isCut(process.worker), isParting: lifecycle.machine.isParting(process.worker),
                deadline: lifecycle.machine.deadline(of: process.worker), version: process.version, features: process.link.features)
        }
        return state
    }

    // MARK: The exec

    /// Takes everything out of the loop and executes the program in place of this one.
    func replace(with program: TakenState.Program, _ mode: TakeOverMode, reason: String = "") {
        lifecycle.isFrozen = true
        stopClocks()
        parts.ports.acceptQueued(pool.dispatcher, counters: Counters(slab: memory.region.slab(0)))
        parts.ports.detach { [unowned self] taken in
            var frozen = FrozenNode()
            frozen.listeners = taken.map { TakenState.Socket(kind: $0.kind, descriptor: $0.descriptor) }
            pool.dispatcher.run()
            freezeControl(frozen) { [self] frozen in
                freezeLinks { [self] links in
                    // Other nodes should hear of this one to the end. Workers may end meanwhile, so the rest is written down after it.
                    detachCluster { [self] cluster in
                        Self.execute(
                            program, mode, reason, state(mode, frozen, links, cluster), arguments: parts.invocation.words,
                            environment: Self.inherited(parts.serviceSettings, startedAs: parts.startedAs))
                    }
                }
            }
        }
    }

    /// What left the loop before the workers' sockets did.
    private struct FrozenNode {
        var listeners: [TakenState.Socket] = []
        var control: TakenState.Program?
        var askers: [Int32] = []
    }

    private func freezeControl(_ frozen: FrozenNode, _ done: @escaping (FrozenNode) -> Void) {
        guard let controlServer = controlServer() else { return done(frozen) }
        controlServer.detach { listener, waiting in
            var frozen = frozen
            frozen.control = TakenState.Program(path: controlServer.path, descriptor: listener)
            frozen.askers = waiting
            done(frozen)
        }
    }

    /// Takes the workers' sockets out of the loop. `done` gets those of the workers that go on; it may be called when some of them have
    /// ended meanwhile.
    private func freezeLinks(_ done: @escaping ([UInt32: Int32]) -> Void) {
        dials.abandonAll()
        // Workers that are still starting are not handed over: the next program starts its own.
        let starting = pool.processes.workers.filter { !$0.isLinked }
        let workers = pool.processes.workers.filter(\.isLinked)
        var links: [UInt32: Int32] = [:]
        var left = workers.count + starting.count
        var isDone = false
        func finish() {
            guard !isDone else { return }
            isDone = true
            done(links)
        }
        // A worker that hangs does not hold the others up; it is lost anyway.
        let timer = CallbackTimer(parts.loop) {
            for process in workers where links[process.worker] == nil { process.child.signal(EndSignal.kill) }
            finish()
        }
        timer.schedule(after: Self.freezeMax)
        self.timer = timer
        // Workers that closed their sockets are about to exit. This program must reap them.
        var ending: Set<UInt32> = []
        func settle() {
            left -= 1
            if left == 0 { finish() }
        }
        workerEnded = { worker in if ending.remove(worker) != nil { settle() } }
        for process in workers {
            let worker = process.worker
            process.link.detach { descriptor in
                links[worker] = descriptor
                if descriptor == nil { ending.insert(worker) } else { settle() }
            }
        }
        for process in starting {
            ending.insert(process.worker)
            process.child.signal(EndSignal.kill)
        }
        if left == 0 { finish() }
    }

    /// The complete state for the next program.
    private func state(
        _ mode: TakeOverMode, _ frozen: FrozenNode, _ links: [UInt32: Int32], _ cluster: TakenState.Cluster?
    ) -> TakenState {
        var state = state()
        state.cluster = cluster
        state.listeners = frozen.listeners
        state.control = frozen.control
        state.askers = frozen.askers
        state.waiting = pool.dispatcher.takeWaiting(hasTCPPorts: frozen.listeners.contains { $0.kind == .tcp })
        if mode == .upgrade { state.nextWorkerProgram = next?.worker.description }
        if let before = previous {
            state.supervisorProgram = before.supervisor.description
            state.workerProgram = before.worker.description
        }
        state.workers = state.workers.compactMap { worker in
            guard let link = links[worker.worker], let process = pool.processes[worker.worker] else { return nil }
            var worker = worker
            worker.link = link
            worker.held = process.link.held
            worker.hasDrained = process.hasDrained
            return worker
        }
        // Drop the tunnels of workers that are not handed over.
        let taken = Set(state.workers.map(\.worker))
        state.tunnels.removeAll { !taken.contains($0.worker) }
        // Later signals wait in the kernel for the next program.
        state.signals = lateSignals
        state.dropExcessConnections()
        report(dropped: state.droppedCount)
        return state
    }

    /// Takes the gossip port out of the loop. Without memory for the core's state the next program joins anew.
    private func detachCluster(_ done: @escaping (TakenState.Cluster?) -> Void) {
        guard let cluster = cluster() else { return done(nil) }
        cluster.detach { taken, snapshot in
            guard var taken else { return done(nil) }
            let bytes = [UInt8](copying: snapshot.span)
            let made = Self.makeWithRetries { () throws(SystemError) in try MemoryFile.make(name: "piko-cluster", holding: bytes.span) }
            guard let file = made else {
                for descriptor in [taken.datagrams, taken.listener] { _ = OwnedDescriptor(descriptor) }
                return done(nil)
            }
            taken.snapshot = file.take()
            done(taken)
        }
    }

    private static let freezeMax = Duration.seconds(10)

    /// A handover can't be called off once it has begun, so it waits up to ten seconds for a shortage to end.
    private static func makeWithRetries(_ make: () throws(SystemError) -> OwnedDescriptor) -> OwnedDescriptor? {
        for _ in 0..<100 {
            do throws(SystemError) {
                return try make()
            } catch {
                guard error.isTransient else { return nil }
                usleep(100_000)
            }
        }
        return nil
    }

    /// The environment variables that pass this program's start settings to the next one.
    static func inherited(_ services: ServiceSettings, startedAs: String?) -> [String] {
        services.variables + (startedAs.map { ["\(NodeStart.startedVariable)=\($0)"] } ?? [])
    }

    /// Executes the program. When even that fails, this one is executed again.
    static func execute(
        _ program: TakenState.Program, _ mode: TakeOverMode, _ reason: String, _ state: TakenState, arguments: [String],
        environment: [String]
    ) -> Never {
        var reason = reason
        var attempts = [(program, mode), (state.supervisorProgram, TakeOverMode.back)]
        if mode == .back { attempts.removeLast() }
        // New connections wait meanwhile, so a stalled log gets little time.
        StandardErrorSink.shared.finish(within: .milliseconds(50))
        for (program, mode) in attempts {
            guard let file = makeWithRetries({ () throws(SystemError) in try state.memoryFile() }) else { break }
            // Keep only descriptors that the state names. The next program would leak any others.
            for descriptor in state.descriptors + [file.raw] { ProcessReplacement.keepOpen(descriptor) }
            let failure = ProcessReplacement.execute(
                program.descriptor, name: program.path, arguments: ["piko-supervisor"] + arguments,
                environment: environment + [
                    "\(TakeOverMode.modeVariable)=\(mode.rawValue)", "\(TakeOverMode.stateVariable)=\(file.raw)",
                    "\(TakeOverMode.reasonVariable)=\(reason)",
                ])
            reason = "\(failure)"
        }
        fatalError("piko-supervisor: cannot continue: \(reason)")
    }
}
