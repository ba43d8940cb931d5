// The worker processes of this node: starting one, and finding it by its number.
//
// Invariants: a worker is in the table from its start to the news of its end; its counter slab is its own meanwhile.

import PikoBase
import PikoControl
import PikoFeatureSeam
import PikoReactor
import PikoTelemetry

extension WorkerProcess {
    var load: WorkerLoad {
        var open: UInt64 = 0
        for port in PortLabel.allCases { open &+= min(counters.value(port.open), UInt64(UInt32.max)) }
        return WorkerLoad(passed: passed, received: counters.value(.connectionsReceived), open: open)
    }

    /// New connections that it has not looked at yet.
    var unsortedCount: Int {
        let unserved = passed - min(passed, counters.value(.connectionsReceived))
        return max(0, Int(clamping: unserved) - counters[.sortedConnections])
    }

    /// Whether it can take another connection. Its connections to other nodes use descriptors too.
    func hasRoom(_ room: WorkerRoom, _ connections: UInt64, for listener: ListenerKind) -> Bool {
        room.hasRoom(connections + (listener.carriesTraffic ? min(gauge(.nodeConnectionsOpen), UInt64(UInt32.max)) : 0), for: listener)
    }

    /// Connections of a port that it has open, with those on their way to it, whatever their port.
    func connections(of listener: ListenerKind) -> UInt64 {
        let received = counters.value(.connectionsReceived)
        let waiting = passed >= received ? passed - received : 0
        let open = counters.value(listener.label.open)
        // Clients of `proxy.ports` have limits of their own.
        let others = listener == .proxy ? min(counters.openAtTCPPorts, open) : 0
        return min(open - others, UInt64(UInt32.max)) + min(waiting, UInt64(UInt32.max))
    }
}

/// A program, held open so that a package that is replaced on disk never mixes versions.
final class HeldProgram {
    let path: String
    let descriptor: OwnedDescriptor

    /// Opens the program at the path.
    init(path: String) throws(SystemError) {
        self.path = path
        descriptor = try FileContents.open(path)
    }

    /// The program that runs in this process, whose file may have been replaced; `path` is where it stood.
    init(running path: String) throws(SystemError) {
        self.path = path
        descriptor = try FileContents.open("/proc/self/exe")
    }

    /// One that was opened by somebody else.
    init(path: String, adopting descriptor: consuming OwnedDescriptor) {
        self.path = path
        self.descriptor = descriptor
    }

    /// How it is handed on.
    var description: TakenState.Program { TakenState.Program(path: path, descriptor: descriptor.raw) }
}

/// All living workers.
final class ProcessTable {
    /// In the order of their start.
    private(set) var workers: [WorkerProcess] = []
    private var byNumber: [UInt32: WorkerProcess] = [:]
    private let loop: Loop
    let program: HeldProgram
    /// What workers that are started from now on give up.
    var confinement = WorkerConfinement()

    init(_ loop: Loop, program: HeldProgram) {
        self.loop = loop
        self.program = program
    }

    /// The worker with the number.
    subscript(worker: UInt32) -> WorkerProcess? { byNumber[worker] }

    /// Starts a worker process, whose control socket is its descriptor 3. It dies with this process.
    func start(
        worker: UInt32, generation: UInt32, place: Int, slab: Int, backend: String, counters: Counters,
        owner: any WorkerLinkOwner, ended: @escaping (ExitStatus) -> Void
    ) throws(SystemError) {
        do throws(SystemError) {
            try launch(
                worker: worker, generation: generation, place: place, slab: slab, backend: backend, counters: counters, owner: owner,
                ended: ended)
        } catch {
            counters.add(.workerStartFailures)
            throw error
        }
    }

    private func launch(
        worker: UInt32, generation: UInt32, place: Int, slab: Int, backend: String, counters: Counters,
        owner: any WorkerLinkOwner, ended: @escaping (ExitStatus) -> Void
    ) throws(SystemError) {
        var pair = try MessageSocket.pair()
        let theirs = pair.takeSecond()
        let link = try WorkerLink(loop, worker: worker, adopting: pair.takeFirst(), owner: owner)
        let words = ["piko-worker", "--io-backend", backend] + confinement.words
        var description = ProcessDescription(path: program.path, arguments: words, environment: ChildEnvironment.strings)
        description.executable = program.descriptor.raw
        description.descriptors = [theirs.raw]
        description.diesWithParent = true
        do {
            let child = try ChildProcess.spawn(loop, description, exited: ended)
            add(
                WorkerProcess(
                    worker: worker, generation: generation, place: place, slab: slab, child: child, link: link,
                    counters: counters))
        } catch {
            link.close()
            throw error
        }
    }

    /// Gives a generation's workers another number, after they applied a new configuration.
    func renumber(_ generation: UInt32, as number: UInt32) {
        for process in workers where process.generation == generation { process.generation = number }
    }

    /// Takes up a worker that another program started.
    func add(_ process: WorkerProcess) {
        workers.append(process)
        byNumber[process.worker] = process
    }

    /// Takes a worker that ended out of the table.
    func remove(_ worker: UInt32) -> WorkerProcess? {
        guard let index = workers.firstIndex(where: { $0.worker == worker }) else { return nil }
        byNumber[worker] = nil
        return workers.remove(at: index)
    }
}
