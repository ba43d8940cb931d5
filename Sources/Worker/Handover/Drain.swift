// The end of a worker: it takes nothing new, lets what runs finish within a time, and says `drained`. Requests and relays hold it up;
// tunnels only for as long as their agents need to leave.

import PikoBase
import PikoControl
import PikoReactor
import PikoTransport

/// How this worker ends.
final class Drain {
    private let loop: Loop
    private let admission: Admission
    private let routes: RouteTable
    private let nodes: NodeTable
    private let entrances: Entrances
    private let tunnels: TunnelTable
    private let connections: ConnectionTable
    private let retirement: Retirement
    private let supervisor: SupervisorLink
    private var end: CallbackTimer?
    /// Looks again whether what was queued is sent.
    private var again: CallbackTimer?
    /// Runs while the first bytes of new connections may still be on their way.
    private lazy var lastCall = CallbackTimer(loop) { [unowned self] in entrances.close() }
    private lazy var notice = CallbackTimer(loop) { [unowned self] in connections.logRunning() }
    private var earliest = Instant.never
    private var agentsLeaveBy = Instant.never
    /// Until then, original agents may close their side of the pooled streams.
    private var streamsCloseBy = Instant.never

    /// How long clients must have been silent for their connections to be closed at the end: what is on its way is not lost.
    static let quiet = Duration.seconds(1)
    /// The least time that a drain takes: connections that were accepted before it may still be on their way here.
    private static let timeMin = Duration.milliseconds(100)
    /// How long agents may take to connect to another node before their sessions are closed.
    private static let leaveTime = Duration.seconds(3)
    /// A drain that takes longer logs what it waits for.
    private static let noticeTime = Duration.seconds(2)
    private static let step = Duration.milliseconds(20)

    init(
        _ loop: Loop, admission: Admission, routes: RouteTable, nodes: NodeTable, entrances: Entrances, tunnels: TunnelTable,
        connections: ConnectionTable, retirement: Retirement, supervisor: SupervisorLink
    ) {
        self.loop = loop
        self.admission = admission
        self.routes = routes
        self.nodes = nodes
        self.entrances = entrances
        self.tunnels = tunnels
        self.connections = connections
        self.retirement = retirement
        self.supervisor = supervisor
    }

    /// The node shuts down, and keeps its proxy port open until the original agents have left.
    func sendAgentsAway() {
        admission.wantsTunnels = false
        tunnels.sendAllAway(for: .shutdown)
        tunnels.evictions.whenSettled { [supervisor] in supervisor.send(.drained, fields: .shuttingDown) }
    }

    func begin(within time: Duration) {
        guard !admission.isDraining else { return }
        admission.isDraining = true
        // Requests that clients have sent already still reach their agents.
        tunnels.sendAllAway(for: .shutdown)
        streamsCloseBy = loop.now + ResetSchedule.closeTime
        routes.closeData()
        lastCall.schedule(after: Self.quiet)
        for connection in connections.all where connection.listener.carriesTraffic { connection.finishSoon(quiet: Self.quiet) }
        for client in connections.http2.values { client.goAway() }
        nodes.links.leaveIncoming()
        // In a cluster agents have another node to go to, and other nodes may just be sending something.
        earliest = loop.now + (nodes.isEmpty ? Self.timeMin : Self.quiet)
        agentsLeaveBy = nodes.isEmpty ? loop.now : loop.now + Self.leaveTime
        again = CallbackTimer(loop) { [unowned self] in check() }
        let end = CallbackTimer(loop) { [unowned self] in finish() }
        self.end = end
        end.schedule(after: time)
        notice.schedule(after: Self.noticeTime)
        check()
    }

    /// Something ended: it may have been the last.
    func check() {
        guard end != nil, connections.relayCount == 0, connections.http2.isEmpty,
            !connections.all.contains(where: { $0 is any EndpointClient })
        else { return }
        nodes.links.leaveAll()
        let isEntering = lastCall.isScheduled && !entrances.isIdle
        let isClosing = loop.now < streamsCloseBy && tunnels.open.contains { !$0.origin.isOurs && $0.session?.streamCount != 0 }
        guard !isEntering, !isClosing, retirement.isSent, loop.now >= earliest, tunnels.open.isEmpty || loop.now >= agentsLeaveBy else {
            again?.schedule(after: Self.step)
            return
        }
        finish()
    }

    /// Ends the drain, if there is one. Whatever still runs is cut.
    func finish() {
        guard end != nil else { return }
        end?.cancel()
        end = nil
        again?.cancel()
        notice.cancel()
        connections.cutRunning()
        tunnels.dismissAll()
        supervisor.send(.drained)
    }
}
