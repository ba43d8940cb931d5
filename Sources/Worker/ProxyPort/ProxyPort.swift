// What all client connections of the proxy port share.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoCrypto
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoTransport
import PikoWire

/// The port that clients talk to.
final class ProxyPort: Port {
    let context: HTTPContext
    #if !DEBUG
    @safe @exclusivity(unchecked)
    #endif
    var config: ServerConfig.Proxy
    var removedPorts: RemovedPorts
    let telemetry: WorkerTelemetry
    let admission: Admission
    let entrances: Entrances
    let authentications: Authentications
    let quotas: QuotaAccount
    var hopProof: HopProof
    let routes: RouteTable
    let hosts: HostTable
    let claimTable: ClaimTable
    let agents: AgentTable
    let waitingRoom: WaitingRoom
    let data: DataTable
    let siblings: SiblingTable
    let nodes: NodeTable
    let connections: ConnectionTable
    private let supervisor: SupervisorLink
    private var clockWarning = WarningLimit()
    var http2Warning = WarningLimit()
    var cookies = CookieGuard()
    var fleet: WorkerFleet!
    var streams: StreamKeeper!
    var overload: Overload!
    private(set) lazy var visits = VisitReporter(context.loop, log: telemetry.log, supervisor: supervisor)
    private(set) lazy var cancels = CancelRouter(self, supervisor)
    private(set) lazy var tokenStatus = (connections.ports[ListenerKind.upstream.place] as? UpstreamPort).map {
        TokenStatus($0, supervisor: supervisor, kind: claimTable.kind(of:), claims: claimTable.claims(of:))
    }

    init(
        _ context: HTTPContext, _ config: ServerConfig.Proxy, telemetry: WorkerTelemetry, admission: Admission, entrances: Entrances,
        authentications: Authentications, quotas: QuotaAccount, hopProof: HopProof, routes: RouteTable, agents: AgentTable,
        waitingRoom: WaitingRoom, data: DataTable, siblings: SiblingTable, nodes: NodeTable, connections: ConnectionTable,
        hosts: HostTable, claimTable: ClaimTable, supervisor: SupervisorLink
    ) {
        self.context = context
        self.config = config
        removedPorts = RemovedPorts(config.ports)
        self.telemetry = telemetry
        self.admission = admission
        self.entrances = entrances
        self.authentications = authentications
        self.quotas = quotas
        self.hopProof = hopProof
        self.routes = routes
        self.hosts = hosts
        self.claimTable = claimTable
        self.agents = agents
        self.waitingRoom = waitingRoom
        self.data = data
        self.siblings = siblings
        self.nodes = nodes
        self.connections = connections
        self.supervisor = supervisor
    }

    func connection(_ arrival: Arrival, over channel: Channel, input: consuming ByteBuffer) -> any TrackedConnection {
        let connection = ProxyConnection(self, arrival, channel: channel, input: input)
        guard let secure = channel as? TLSChannel else { return connection }
        if !config.http2.isDisabled { secure.offerHTTP2() }
        entrances.tls.offerLink(on: secure)
        secure.secured = { [unowned secure] in
            guard !connection.isDead else { return }
            if secure.facts?.agreedOnLink == true { return IncomingLink.takeOver(secure, from: connection) }
            // Once ALPN has chosen HTTP/2, anything but its preface is a connection error (RFC 9113 section 3.4).
            if secure.agreedOnHTTP2 { _ = connection.prefaceArrived() }
        }
        return connection
    }

    /// Asks the supervisor who has tunnels of the endpoint; the request's `goOn` follows. False: too many questions.
    @discardableResult
    func ask(_ endpoint: Endpoint, for request: Router?) -> Bool {
        guard let isNew = routes.ask(endpoint, for: request, now: context.loop.now) else {
            telemetry.lookupRefused()
            return false
        }
        if isNew { supervisor.send(.lookup(endpoint: endpoint.name)) }
        return true
    }

    /// Checks a request's claim that another node sent it.
    func judgeHop(_ head: borrowing Head, _ bytes: Span<UInt8>, _ endpoint: Endpoint, from origin: Origin) -> RouteMachine.Hop {
        let verdict = hopProof.judge(head, bytes, endpoint: endpoint.bytes, tenant: endpoint.tenant, now: SystemClock.unixSeconds) {
            nodes.isMember(origin.peer)
        }
        if !origin.isRelayed, verdict == .forged || verdict == .stale { telemetry.nodeProofRefused() }
        if !origin.isRelayed, verdict == .stale, clockWarning.isDue(context.loop.now) {
            telemetry.log.warn(.proxy, "a request of another node is too old; do the clocks of the nodes differ by more than 30 s?")
        }
        return verdict == .node ? .proven : verdict == .stale ? .stale : .none
    }
}
