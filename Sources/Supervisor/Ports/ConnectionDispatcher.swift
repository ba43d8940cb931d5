// From accepted connections to workers: each connection gets its worker at once, and all of a turn go to it in one message
// for each port (64 a message at most), at the end of the turn.
//
// While no worker serves, or all are full, accepted connections wait here, a bounded number; the ports are paused meanwhile,
// so that all others wait in the kernel's queue.
//
// Invariant: every descriptor is in exactly one batch, or in `waiting`, or sent, or closed.

import PikoBase
import PikoControl
import PikoFeatureSeam
import PikoMemory
import PikoReactor
import PikoTelemetry

/// Hands connections to workers.
final class ConnectionDispatcher: AfterTurn {
    private struct Waiting {
        var descriptor: Int32
        var peer: PeerAddress
        var listener: ListenerKind
    }

    private let loop: Loop
    private let processes: ProcessTable
    private let counters: Counters
    private let room: WorkerRoom
    private let log: Logger
    private var refusalWarning = WarningLimit()
    /// Who may come in.
    var gate = ConnectionGate()
    private var retry: CallbackTimer?
    /// No worker has room for clients and agents.
    private(set) var isFull = false
    /// Called when `isFull` changed.
    var fullChanged: () -> Void = {}
    /// One for each port, so that connections of a kind are dealt out evenly whatever comes between them.
    private var choices = [WorkerChoice](repeating: WorkerChoice(), count: ListenerKind.allCases.count)
    private var sizes = [BatchSize](repeating: BatchSize(), count: ListenerKind.allCases.count)
    /// The batches that got connections in this turn.
    private var batches: [(worker: WorkerProcess, listener: ListenerKind)] = []
    private var waiting: [Waiting] = []
    var waitingCount: Int { waiting.count }

    /// Connections that wait for a worker.
    static let waitingMax = 1_024
    /// How often it is looked whether full workers have room again.
    private static let retryEvery = Duration.milliseconds(50)

    init(_ loop: Loop, processes: ProcessTable, counters: Counters, room: WorkerRoom, log: Logger) {
        self.loop = loop
        self.processes = processes
        self.counters = counters
        self.room = room
        self.log = log
        super.init()
        retry = CallbackTimer(loop) { [unowned self] in lookForRoom() }
    }

    /// How many more connections the workers can take before all are behind.
    var roomForNew: Int {
        AcceptPace.room(backlogs: processes.workers.filter { $0.isServing && !$0.isStalled }.map(\.unsortedCount))
    }

    /// Whether no worker can take a new connection. Usually the first worker settles that.
    var isBehind: Bool {
        let oneHasRoom = processes.workers.contains { $0.isServing && !$0.isStalled && $0.unsortedCount < AcceptPace.backlogMax }
        return !oneHasRoom && roomForNew == 0
    }

    /// Takes a new connection.
    func dispatch(_ descriptor: consuming OwnedDescriptor, listener: ListenerKind) {
        let address = SocketAddress.peer(of: descriptor.raw)
        let peer = address.flatMap { PeerAddress(encoded: $0.encoded.span) } ?? .none
        let refusal = gate.judge(listener, peer.ip, now: loop.now) {
            processes.workers.reduce(0) { $0 + $1.connections(of: listener) }
        }
        if let refusal { return refuse(descriptor, listener, refusal, address) }
        put(Waiting(descriptor: descriptor.take(), peer: peer, listener: listener))
    }

    /// Takes the Unix socket of another node's admin request. That node has proved the cluster's keys, so the gate does not apply.
    func dispatchRelayed(_ descriptor: consuming OwnedDescriptor) {
        put(Waiting(descriptor: descriptor.take(), peer: .none, listener: .admin))
    }

    /// Closes a connection of which nothing was read.
    private func refuse(
        _ descriptor: consuming OwnedDescriptor, _ listener: ListenerKind, _ refusal: GateRefusal, _ address: SocketAddress?
    ) {
        counters.add(refusal.counter)
        guard refusalWarning.isDue(loop.now) else { return }
        log.warn(.server, "connection refused") {
            $0.field("port", listener.name)
            $0.field("reason", refusal.text)
            if let address { $0.field("client_addr", address.description) }
        }
    }

    private func load(of worker: WorkerProcess, for listener: ListenerKind, evenStalled: Bool = false) -> UInt64? {
        guard worker.isServing, evenStalled || !worker.isStalled else { return nil }
        let connections = worker.load.connections
        return worker.hasRoom(room, connections, for: listener) ? connections : nil
    }

    private func choose(for listener: ListenerKind) -> WorkerProcess? {
        let place = listener.place
        let size = sizes[place].next(at: loop.now)
        if let last = batches.last, last.listener == listener, last.worker.batches[place].peers.count < size,
            load(of: last.worker, for: listener) != nil
        {
            return last.worker
        }
        let workers = processes.workers
        var chosen = choices[place].next(count: workers.count) { load(of: workers[$0], for: listener) }
        // A connection that goes to a frozen worker is lost with it.
        if chosen == nil, !workers.contains(where: { $0.isServing && !$0.isStalled }) {
            chosen = choices[place].next(count: workers.count) { load(of: workers[$0], for: listener, evenStalled: true) }
        }
        guard let chosen else { return nil }
        batches.append((workers[chosen], listener))
        return workers[chosen]
    }

    private func put(_ connection: Waiting) {
        guard let worker = choose(for: connection.listener) else {
            hold(connection)
            if connection.listener.carriesTraffic, processes.workers.contains(where: { $0.isServing }) { becameFull() }
            return
        }
        worker.passed += 1
        gate.clients.given(worker.worker, connection.listener, connection.peer)
        let batch = connection.listener.place
        worker.batches[batch].descriptors.append(connection.descriptor)
        worker.batches[batch].peers.append(connection.peer)
        if worker.batches[batch].peers.count == ControlLimits.descriptorsMax { flush(worker, connection.listener) }
        loop.afterTurn(self)
    }

    private func hold(_ connection: Waiting) {
        // The supervisor's last descriptors are for the admin port, gossip and new workers.
        let hasDescriptor = !connection.listener.carriesTraffic || connection.descriptor < room.budget.connectionsMax
        if waiting.count < Self.waitingMax, hasDescriptor {
            waiting.append(connection)
        } else {
            counters.add(.refusedByLimit)
            gate.clients.dropped(connection.listener, connection.peer)
            _ = OwnedDescriptor(connection.descriptor)
        }
    }

    private func becameFull() {
        if !isFull {
            isFull = true
            counters.add(.acceptPauses)
            fullChanged()
        }
        retry?.schedule(after: Self.retryEvery)
    }

    private func lookForRoom() {
        let hasRoom = processes.workers.contains { $0.isServing && !$0.isStalled && $0.hasRoom(room, $0.load.connections, for: .proxy) }
        if hasRoom {
            isFull = false
            fullChanged()
            workerServes()
        } else {
            retry?.schedule(after: Self.retryEvery)
        }
    }

    /// A worker begins to serve, or has room: those that waited go to it.
    func workerServes() {
        let held = waiting
        waiting = []
        for connection in held { put(connection) }
    }

    /// A worker ended: what it was to get goes to others.
    func workerEnded(_ worker: WorkerProcess) {
        batches.removeAll { $0.worker === worker }
        for listener in ListenerKind.allCases { takeBack(worker, listener) }
    }

    /// Gives up those that wait, for another program.
    func takeWaiting(hasTCPPorts: Bool) -> [TakenState.Socket] {
        retry?.cancel()
        // Clients of a port that a reload has closed may still wait, and the next program may not know `proxy.ports`.
        if !hasTCPPorts {
            for connection in waiting where connection.listener == .tcp { _ = OwnedDescriptor(connection.descriptor) }
            waiting.removeAll { $0.listener == .tcp }
        }
        defer { waiting = [] }
        return waiting.map { TakenState.Socket(kind: $0.listener, descriptor: $0.descriptor, peer: [UInt8](copying: $0.peer.bytes.span)) }
    }

    /// Takes up connections that waited in another program.
    func take(waiting sockets: [TakenState.Socket]) {
        for socket in sockets {
            put(
                Waiting(
                    descriptor: socket.descriptor, peer: PeerAddress(encoded: socket.peer.span) ?? .none, listener: socket.kind))
        }
    }

    override func run() {
        while let (worker, listener) = batches.popLast() { flush(worker, listener) }
    }

    private func flush(_ worker: WorkerProcess, _ listener: ListenerKind) {
        let index = listener.place
        guard !worker.batches[index].peers.isEmpty else { return }
        let message = ControlMessage.accepted(listener: listener, acceptedAt: loop.now, peers: worker.batches[index].peers)
        if worker.link.trySend(message, worker.batches[index].descriptors, taking: true) {
            worker.batches[index] = ConnectionBatch()
        } else {
            worker.isServing = false
            takeBack(worker, listener)
        }
    }

    private func takeBack(_ worker: WorkerProcess, _ listener: ListenerKind) {
        let batch = worker.batches[listener.place]
        worker.batches[listener.place] = ConnectionBatch()
        for index in batch.descriptors.indices {
            gate.clients.takenBack(worker.worker, listener, batch.peers[index])
            put(Waiting(descriptor: batch.descriptors[index], peer: batch.peers[index], listener: listener))
        }
    }
}

extension ListenerKind {
    /// The label of the port's counters. Both enums list the ports in the same order.
    var label: PortLabel { self == .tcp ? .proxy : PortLabel(rawValue: place)! }
}
