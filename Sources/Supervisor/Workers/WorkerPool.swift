// The node's workers: starts them, joins them to each other, asks whether they are there, and puts away what is left of one that ended.
// Which worker lives when is the `SupervisorMachine`'s to decide.
//
// Invariant: a living worker has a counter slab that is nobody else's; what it counted is kept when it ends.

import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// Who decides about the workers, and hears of them.
protocol WorkerPoolOwner: WorkerLinkOwner {
    var machine: SupervisorMachine { get }
    /// The process ended. It is in no table any more.
    func workerEnded(_ process: WorkerProcess, _ status: ExitStatus)
    /// Sends a worker the certificates that it has missed.
    func resend(_ part: MissedPart, to process: WorkerProcess)
}

/// The memory that the node shares with its workers.
struct NodeMemory {
    let counters: SharedMemory
    let region: CounterRegion
    let quotas: QuotaMemory
    let agents: AgentMemory
    let usage: UsageMemory
    /// For `VisitorRateTable`. It holds at most a minute's debts, so each program starts a new one.
    let rates: SharedMemory

    init(counters: SharedMemory, region: CounterRegion, quotas: QuotaMemory, agents: AgentMemory, usage: UsageMemory) throws(SystemError) {
        self.counters = counters
        self.region = region
        self.quotas = quotas
        self.agents = agents
        self.usage = usage
        rates = try SharedMemory(name: "piko-rates", size: VisitorRateTable.byteCount)
    }

    /// What a new worker gets with its configuration.
    var descriptors: [Int32] { [counters.descriptor, quotas.descriptor, agents.descriptor, usage.descriptor, rates.descriptor] }
}

/// All workers.
final class WorkerPool {
    let processes: ProcessTable
    let dispatcher: ConnectionDispatcher
    private let loop: Loop
    private let log: Logger
    private let ports: ListenerTable
    private let memory: NodeMemory
    private let counters: Counters
    private let registry: Registry
    private unowned let owner: any WorkerPoolOwner
    private var slabs: SlabPool
    private var heartbeat: CallbackTimer?
    private var fullWarning = WarningLimit()
    private var startWarning = WarningLimit()
    /// Workers that crashed or froze lately, and what happened to the last one.
    private(set) var losses = Episode(endingAfter: Problem.lossMemory)
    private(set) var lastLoss = ""
    /// Parts that workers had to get again lately.
    private(set) var repairs = Episode(endingAfter: .seconds(60))

    /// How often workers are asked whether they are there, and how many questions may be open.
    private static let pingEvery = Duration.seconds(2)
    private static let pingsOpenMax: UInt64 = 5
    private static let processLimitHint = "raise the limit on processes (--pids-limit, TasksMax, ulimit -u), or lower server.workers"

    init(_ parts: NodeParts, _ memory: NodeMemory, counters: Counters, registry: Registry, owner: any WorkerPoolOwner) {
        loop = parts.loop
        log = parts.log
        ports = parts.ports
        self.memory = memory
        self.counters = counters
        self.registry = registry
        self.owner = owner
        processes = registry.processes
        slabs = SlabPool(slabs: memory.region.slabCount)
        dispatcher = ConnectionDispatcher(loop, processes: processes, counters: counters, room: parts.room, log: log)
        dispatcher.fullChanged = { [unowned self] in fullChanged() }
        heartbeat = CallbackTimer(loop) { [unowned self] in askAll() }
    }

    /// The number of processes that the counter memory has room for.
    var slabCount: Int { memory.region.slabCount }

    /// Applies the limits on connections and tunnels.
    func configureLimits(_ config: ServerConfig) {
        dispatcher.gate.configure(config)
        registry.configure(config)
    }

    /// Workers are asked from now on whether they are there.
    func watch() { heartbeat?.schedule(after: Self.pingEvery) }

    func stopWatching() { heartbeat?.cancel() }

    // MARK: Beginnings

    /// Starts a worker process; false when it can't be started.
    func start(_ worker: UInt32, _ generation: UInt32, _ place: Int, backend: String) -> Bool {
        guard let slab = slabs.take() else {
            log.warn(.server, "cannot start a worker: worker limit reached; restart the node to raise it") {
                $0.field("worker", UInt64(worker))
            }
            return false
        }
        let own = memory.region.slab(slab)
        own.owner = UInt64(worker)
        do throws(SystemError) {
            try processes.start(
                worker: worker, generation: generation, place: place, slab: slab, backend: backend, counters: Counters(slab: own),
                owner: owner
            ) { [unowned self] status in ended(worker, status) }
            return true
        } catch {
            own.owner = nil
            slabs.free(slab)
            if startWarning.isDue(loop.now) {
                log.warn(.server, "cannot start a worker") {
                    $0.field("worker", UInt64(worker))
                    $0.field("err", error.description)
                    if error.isProcessLimit { $0.field("hint", Self.processLimitHint) }
                }
            }
            return false
        }
    }

    /// Adopts the previous program's workers. Returns the workers that were lost.
    func adoptWorkers(of state: TakenState) -> [UInt32] {
        var lost: [UInt32] = []
        for taken in state.workers {
            do throws(SystemError) {
                try adopt(taken)
                processes[taken.worker]?.version = taken.version
            } catch {
                sayLost(taken, error)
                lost.append(taken.worker)
            }
        }
        for worker in lost { registry.remove(worker: worker) }
        foldLost()
        registry.publish()
        return lost
    }

    /// ESRCH and EPIPE.
    private static let noSuchProcess: Int32 = 3
    private static let brokenPipe: Int32 = 32

    private func sayLost(_ taken: TakenState.Worker, _ error: SystemError) {
        // Programs before this one name workers that ended while they wrote.
        // A worker that has just died may also show only as a closed socket.
        if error.code == Self.noSuchProcess || error.code == Self.brokenPipe {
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

    /// Takes up a worker that another program started. When that fails its link is closed, and it ends by that.
    private func adopt(_ taken: TakenState.Worker) throws(SystemError) {
        let socket = OwnedDescriptor(taken.link)
        guard slabs.take(taken.slab) else { throw SystemError(code: 22, call: "find the worker's counters") }
        do throws(SystemError) {
            let worker = taken.worker
            let child = try ChildProcess.adopt(loop, pid: taken.pid) { [unowned self] status in ended(worker, status) }
            let link = try WorkerLink(loop, worker: worker, adopting: socket, greeted: taken.features, held: taken.held, owner: owner)
            let process = WorkerProcess(
                worker: worker, generation: taken.generation, place: taken.place, slab: taken.slab, child: child, link: link,
                counters: Counters(slab: memory.region.slab(taken.slab)))
            process.passed = taken.passed
            process.pinged = taken.pinged
            process.ponged = taken.pinged
            process.isLinked = true
            process.isJoined = true
            process.isServing = taken.generation == owner.machine.currentGeneration
            processes.add(process)
            registry.watchers.inherit(worker)
            registry.tellNodes(link)
        } catch {
            // What it counted is folded with that of all who did not come along.
            slabs.free(taken.slab)
            throw error
        }
    }

    /// Keeps what workers counted that did not come along from the program before (most were not READY yet).
    private func foldLost() {
        for slab in 1..<memory.region.slabCount {
            guard let worker = memory.region.slab(slab).owner, slabs.take(slab) else { continue }
            putAway(slab, of: UInt32(truncatingIfNeeded: worker))
        }
    }

    private func putAway(_ slab: Int, of worker: UInt32) {
        Counters.fold(slab, of: memory.region)
        memory.quotas.clear(slab: slab)
        memory.agents.clear(slab: slab, worker: worker)
        slabs.free(slab)
    }

    // MARK: Serving

    /// The worker said that it is READY. False if it ends instead, because it can't be joined to the others.
    func becameReady(_ process: WorkerProcess) -> Bool {
        let isCurrent = process.generation == owner.machine.currentGeneration
        // Workers that are coming are joined to the others when they take over: nothing moves to them before.
        if isCurrent, !join(process) { return false }
        process.isLinked = true
        registry.tellNodes(process.link)
        log.debug(.server, "worker ready") {
            $0.field("ready_worker", UInt64(process.worker))
            $0.field("pid", Int(process.child.pid))
        }
        if isCurrent { process.isServing = true }
        changed()
        return true
    }

    /// Joins a worker to all that live. False if the worker is still starting, and ends because that failed.
    private func join(_ process: WorkerProcess) -> Bool {
        for other in processes.workers where mayConnect(process, to: other) {
            if !connect(process, other), !process.isLinked { return false }
        }
        process.isJoined = true
        return true
    }

    private func mayConnect(_ process: WorkerProcess, to other: WorkerProcess) -> Bool {
        other.isJoined && other !== process && !owner.machine.isLeaving(other.worker)
    }

    /// Makes a socket pair between two workers. If that fails, the first one has missed it.
    @discardableResult
    private func connect(_ one: WorkerProcess, _ other: WorkerProcess) -> Bool {
        do throws(SystemError) {
            var pair = try MessageSocket.pair()
            one.link.send(
                .sibling(of: other), fields: ControlFields(announcing: other.link.features),
                taking: [pair.takeFirst().take()])
            other.link.send(
                .sibling(of: one), fields: ControlFields(announcing: one.link.features),
                taking: [pair.takeSecond().take()])
        } catch {
            log.warn(.server, "cannot connect two workers; trying again soon") { $0.field("err", error.description) }
            one.noteMissed(.sibling(other.worker))
            return false
        }
        other.missed.remove(.sibling(one.worker))
        // A parting worker may still forward traffic but must not receive any.
        if owner.machine.isParting(other.worker) { one.link.send(.siblingRetires(worker: other.worker)) }
        if owner.machine.isParting(one.worker) { other.link.send(.siblingRetires(worker: one.worker)) }
        return true
    }

    /// The workers of the generation get all new connections from now on.
    func switchOver(_ generation: UInt32) {
        for process in processes.workers where process.generation == generation && process.isLinked { _ = join(process) }
        for process in processes.workers {
            let serves = process.generation == generation && process.isLinked
            if process.isServing, !serves { dispatcher.workerEnded(process) }
            process.isServing = serves
        }
        changed()
    }

    /// The worker gets no new connections any more.
    func stopServing(_ worker: UInt32) {
        guard let process = processes[worker], process.isServing else { return }
        process.isServing = false
        dispatcher.workerEnded(process)
        changed()
    }

    /// The number of workers that serve changed.
    func changed() {
        counters.set(.workersReady, UInt64(processes.workers.count { $0.isServing }))
        pauseOrResume()
    }

    private func pauseOrResume() {
        let serves = processes.workers.contains { $0.isServing }
        ports.setAccepting(traffic: serves && !dispatcher.isFull, admin: serves)
    }

    private func fullChanged() {
        pauseOrResume()
        if dispatcher.isFull, fullWarning.isDue(loop.now) {
            log.warn(.server, "all workers are full; new connections wait") {
                $0.field("hint", "raise the file limit (LimitNOFILE, ulimit -n) or server.workers")
            }
        }
    }

    // MARK: What workers have missed

    /// A line for each part that a worker still lacks.
    var missedParts: [String] {
        processes.workers.flatMap { process in process.missed.map { "worker \(process.worker) lacks \($0)" } }.sorted()
    }

    /// Takes a worker's own report. The siblings that it names must exist, which bounds the list.
    func note(_ part: MissedPart?, missedBy process: WorkerProcess) {
        guard let part else { return }
        if case .sibling(let other) = part, processes[other] == nil { return }
        process.noteMissed(part)
    }

    /// What fails again is noted again.
    private func repair(_ process: WorkerProcess) {
        for part in exchange(&process.missed, with: []) where !owner.machine.isLeaving(process.worker) {
            counters.add(.controlErrors)
            repairs.note(at: loop.now)
            guard case .sibling(let worker) = part else {
                owner.resend(part, to: process)
                continue
            }
            if let other = processes[worker], mayConnect(process, to: other) { connect(process, other) }
        }
    }

    // MARK: Ends

    private func ended(_ worker: UInt32, _ status: ExitStatus) {
        guard let process = processes.remove(worker) else { return }
        let wasLinked = process.isLinked
        let wasMissed = owner.machine.isServing && !owner.machine.isLeaving(worker)
        process.isServing = false
        process.isLinked = false
        dispatcher.workerEnded(process)
        dispatcher.gate.clients.workerEnded(worker)
        process.link.close()
        putAway(process.slab, of: worker)
        // This ends what every other worker knows of its routes; single endpoints need not be named.
        let lost = registry.remove(worker: worker)
        if wasLinked {
            for other in processes.workers where other.isLinked { other.link.send(.siblingGone(worker: worker)) }
        }
        registry.publish()
        log.log(wasMissed ? .warn : .info, .server, "worker ended") {
            $0.field("ended_worker", UInt64(worker))
            $0.field("pid", Int(process.child.pid))
            $0.field("status", status.description)
            $0.field("tunnels_lost", lost)
        }
        if wasMissed {
            counters.add(.workerRestarts)
            losses.note(at: loop.now)
            lastLoss = "worker \(worker) \(process.burial == nil ? "ended with \(status.description)" : "froze")"
        }
        owner.workerEnded(process, status)
    }

    // MARK: Whether they are there

    func kill(_ worker: UInt32) {
        stopServing(worker)
        processes[worker]?.child.signal(EndSignal.kill)
    }

    func abortStart(of worker: UInt32, after time: Duration) {
        log.error(.server, "killing a worker that did not start in time") {
            $0.field("slow_worker", UInt64(worker))
            $0.field("seconds", Int(time.components.seconds))
            $0.field("hint", "the machine may be short of CPU time or memory; raise its limits, or lower server.workers")
        }
        kill(worker)
    }

    /// Asks every worker. One that has not answered for long is killed, and replaced.
    private func askAll() {
        for process in processes.workers where process.isLinked && process.child.isRunning {
            if process.pinged &- process.ponged >= Self.pingsOpenMax {
                replaceStuck(process)
                continue
            }
            repair(process)
            if process.pinged == process.ponged { process.askedAt = loop.now }
            process.pinged &+= 1
            process.link.send(.ping(process.pinged))
        }
        heartbeat?.schedule(after: Self.pingEvery)
    }

    /// The worker gets the time to say where it is, and nothing new meanwhile.
    private func replaceStuck(_ process: WorkerProcess) {
        guard process.burial == nil else { return }
        counters.add(.controlErrors)
        stopServing(process.worker)
        process.reportStuck(log)
        let timer = CallbackTimer(loop) { [unowned process] in process.child.signal(EndSignal.kill) }
        timer.schedule(after: WorkerProcess.stackTime)
        process.burial = timer
    }
}

extension ControlMessage {
    /// The news of another worker.
    fileprivate static func sibling(of process: WorkerProcess) -> ControlMessage {
        .sibling(worker: process.worker, generation: process.generation, protocolVersion: ControlLimits.protocolVersion)
    }
}
