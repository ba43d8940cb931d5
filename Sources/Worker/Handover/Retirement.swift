// A worker that a newer generation follows gives away what can move: connections at their next boundary between requests, idle
// data connections, and whole sessions with their streams. Agents with TLS reconnect (`AgentMigration`).
// What can't move (running requests, TCP connections, WebSockets) stays until it ends. Once nothing is left, the worker says so;
// it is then parted from its siblings, so that nothing is on its way to it, and says so again.

import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport

/// How this worker goes when a newer generation serves.
final class Retirement {
    private let loop: Loop
    private let worker: UInt32
    private let telemetry: WorkerTelemetry
    private let tls: WorkerTLS
    private let siblings: SiblingTable
    private let succession: WorkerHandover
    private let entrances: Entrances
    private let tunnels: TunnelTable
    private let data: DataTable
    private let connections: ConnectionTable
    private let links: NodeLinks
    private let admission: Admission
    private let supervisor: SupervisorLink
    let migration: AgentMigration
    /// Sessions on their way, by the number of the handover.
    private var handovers: [UInt64: (tunnel: Tunnel, sibling: UInt32)] = [:]
    private var nextHandover: UInt64 = 1
    private var hasSaidDrained = false
    /// Whether the supervisor has parted the worker from its siblings.
    private var isParting = false
    private var retry: CallbackTimer?
    private var flushed: CallbackTimer?
    private var view: CallbackTimer?
    private lazy var sweep = CallbackTimer(loop) { [unowned self] in resetAbandonedStreams() }

    /// How long a session waits that has nowhere to go.
    private static let retryAfter = Duration.milliseconds(100)
    /// How often it is logged what the worker stays for.
    private static let viewEvery = Duration.seconds(10)
    /// How long an agent has to close a stream that this worker has closed.
    private static let closeTime = Duration.seconds(1)
    /// How long it is waited for a sibling that does not read.
    private static let flushAfter = Duration.milliseconds(10)

    init(
        _ loop: Loop, worker: UInt32, telemetry: WorkerTelemetry, tls: WorkerTLS, siblings: SiblingTable, succession: WorkerHandover,
        entrances: Entrances, tunnels: TunnelTable, data: DataTable, connections: ConnectionTable, links: NodeLinks,
        admission: Admission, supervisor: SupervisorLink
    ) {
        self.loop = loop
        self.worker = worker
        self.telemetry = telemetry
        self.tls = tls
        self.siblings = siblings
        self.succession = succession
        self.entrances = entrances
        self.tunnels = tunnels
        self.data = data
        self.connections = connections
        self.links = links
        self.admission = admission
        self.supervisor = supervisor
        migration = AgentMigration(loop, tunnels: tunnels, admission: admission, handover: succession)
        tunnels.opened = { [unowned self] in moveSessions() }
        tunnels.ended = { [unowned self] in ended($0) }
    }

    /// A newer generation serves. The time is the supervisor's to keep.
    func begin(within time: Duration) {
        guard !succession.isRetiring, !admission.isDraining else { return }
        succession.begin()
        if time > .zero { migration.finish(within: time) }
        retry = CallbackTimer(loop) { [unowned self] in moveSessions() }
        flushed = CallbackTimer(loop) { [unowned self] in check() }
        let view = CallbackTimer(loop) { [unowned self] in logWhatStays() }
        self.view = view
        sweep.schedule(after: Self.closeTime)
        view.schedule(after: Self.viewEvery)
        telemetry.log.debug(.server, "retiring") {
            $0.field("connections", connections.count)
            if time > .zero { $0.field("within", time) }
        }
        giveAway()
    }

    /// Gives everything that can move to those that follow. Called again when there are new ones.
    func giveAway() {
        guard !admission.isDraining, succession.next() != nil else { return }
        let keepsRelays = tunnels.keepsSessions
        for connection in connections.all where !(connection.isRelayed && keepsRelays) { connection.moveSoon() }
        for client in connections.http2.values { client.goAway() }
        links.leaveIncoming()
        data.giveAll()
        moveSessions()
        check()
    }

    // MARK: Sessions

    /// Begins to move every session that may.
    private func moveSessions() {
        guard succession.isRetiring else { return }
        var isLeft = false
        for tunnel in tunnels.open where !tunnel.isMoving {
            guard let session = tunnel.session else {
                // It has just been registered, and its session starts next.
                isLeft = true
                continue
            }
            if session.isGoingAway { continue }
            guard session.mayMove else {
                migration.add(tunnel)
                continue
            }
            guard let sibling = succession.next() else {
                isLeft = true
                continue
            }
            let number = nextHandover
            nextHandover += 1
            handovers[number] = (tunnel, sibling)
            tunnel.move { [unowned self] descriptor, state, bridges in
                send(tunnel, number, to: sibling, descriptor, state, bridges)
            }
        }
        if isLeft { retry?.schedule(after: Self.retryAfter) }
    }

    private func send(
        _ tunnel: Tunnel, _ number: UInt64, to sibling: UInt32, _ descriptor: consuming OwnedDescriptor, _ state: consuming ByteBuffer,
        _ bridges: [Int32]
    ) {
        // While the session left its loop, the sibling may have been told that nothing comes any more.
        let target = siblings.isLinked(sibling) ? sibling : succession.next()
        let description = MovedTunnel.description(of: tunnel, state: state.span)
        guard let target else {
            tunnels.adopt(number, from: worker, endpoint: tunnel.endpoint.name, descriptor, description: description.span, bridges: bridges)
            taken(number)
            retry?.schedule(after: Self.retryAfter)
            return
        }
        handovers[number]?.sibling = target
        if siblings.moveSession(
            number, to: target, endpoint: tunnel.endpoint.name, state: description.span, bridges: bridges, descriptor)
        {
            return
        }
        // The socket went down with the attempt: the agent comes back by itself.
        taken(number)
    }

    /// An agent that is leaving waits for its last stream, and may never close one that only this side has closed.
    private func resetAbandonedStreams() {
        for tunnel in Array(tunnels.open) where tunnel.session?.isGoingAway == true {
            tunnel.session?.resetAbandonedStreams(quietFor: Self.closeTime)
        }
        sweep.schedule(after: Self.closeTime)
    }

    /// The tunnel is served elsewhere, or lost.
    func taken(_ number: UInt64) {
        guard let moved = handovers.removeValue(forKey: number) else { return }
        tunnels.moved(moved.tunnel)
    }

    /// A tunnel that was to move ended here.
    private func ended(_ tunnel: Tunnel) {
        guard succession.isRetiring else { return }
        if let number = handovers.first(where: { $0.value.tunnel === tunnel })?.key { handovers[number] = nil }
        // Relays that stayed for it may go now.
        if !tunnels.keepsSessions { giveAway() }
    }

    /// The sibling ended: sessions on their way to it are lost, and their agents come back by themselves.
    func siblingGone(_ sibling: UInt32) {
        for (number, moved) in handovers where moved.sibling == sibling && moved.tunnel.session?.isOver ?? true { taken(number) }
        check()
    }

    // MARK: The end

    /// The supervisor, or the last sibling, says that nothing comes any more.
    func part() {
        isParting = true
        hasSaidDrained = false
        check()
    }

    private func logWhatStays() {
        telemetry.log.debug(.server, "retiring still") { line in
            line.field("connections", connections.count)
            line.field("relays", connections.relayCount)
            line.field("tunnels", tunnels.count)
            line.field("bridges", tunnels.bridgeCount + tunnels.bridgesOut.count)
            line.field("data_connections", data.count)
            line.field("unsent", Int(loop.counters.handlesLingering))
            line.field("sessions_on_their_way", handovers.count)
            line.field("is_parting", isParting ? 1 : 0)
            line.field("is_quiet", siblings.isQuiet ? 1 : 0)
        }
        view?.schedule(after: Self.viewEvery)
    }

    /// Whether nothing is left that a worker has to stay for.
    private var isEmpty: Bool {
        connections.all.isEmpty && connections.relayCount == 0 && tunnels.count == 0 && tunnels.bridgeCount == 0
            && tunnels.bridgesOut.count == 0 && data.count == 0 && entrances.isIdle && handovers.isEmpty && connections.http2.isEmpty
    }

    /// Whether connections that were closed have sent what was queued.
    var isSent: Bool { loop.counters.handlesLingering == 0 && tls.engine.counters.closing == 0 && siblings.isFlushed && links.isEmpty }

    /// Says that nothing is left, when that is so: once until it is parted, and once after that, whatever still comes. What
    /// is said twice before would be taken for the second.
    func check() {
        guard succession.isRetiring, !hasSaidDrained, isEmpty else { return }
        if isParting, !siblings.isQuiet { return }
        links.leaveAll()
        // What was given away, and what was queued for those who left, has left this process before it ends.
        guard isSent else {
            flushed?.schedule(after: Self.flushAfter)
            return
        }
        hasSaidDrained = true
        supervisor.send(.drained)
    }
}
