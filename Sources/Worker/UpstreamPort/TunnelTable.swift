// The tunnels of this worker, from their registration with the supervisor to their end, and their ways from and to other workers.
//
//     register ──► registered ──► open ──► left (takes no new streams) ──► ended
//        adopt (another worker gave it) ──┘       └──► moved (another worker has it)

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// What an agent asked for, and what it may.
struct TunnelTerms {
    /// The identifier of the agent's data connections beside the session; nil: it opens none.
    var agent: [UInt8]?
    /// Whether every stream begins with who its client is: the agent asked for that.
    var hasPreambles = false
    /// When its token ends, and the tunnel with it: seconds since 1970; nil: never.
    var expiry: UInt64?
    /// What it said of itself and its service.
    var traits: AgentTraits = []
    /// What it draws from, by its token and its tenant.
    var quotas: [Quota] = []
    /// Whom its token stands for.
    var token = TokenIdentity()
    var origin = TunnelOrigin()
    /// What it announces and claims.
    var offer: TunnelOffer?
}

/// What an agent said when its tunnel left routing.
enum Farewell {
    case none
    /// It may be moving to another session.
    case goAway
    /// Its listener will not come back.
    case stop
}

/// The worker's tunnels.
final class TunnelTable {
    let loop: Loop
    /// Of sessions that begin.
    var limits: YamuxLimits
    let telemetry: WorkerTelemetry
    let admission: Admission
    let routes: RouteTable
    let agents: AgentTable
    private let data: DataTable
    private let siblings: SiblingTable
    private let entrances: Entrances
    private let authentications: Authentications
    private let supervisor: SupervisorLink
    private var tunnels: [UInt64: Tunnel] = [:]
    /// Tunnels that only keep their open streams for an agent that stopped answering, by `Tunnel.agent`.
    private var absent: [[UInt8]: Tunnel] = [:]
    private var registering: [UInt64: UpstreamConnection] = [:]
    /// Tunnels that another worker gave, until they are registered: where they came from, and the number of the handover.
    private var arriving: [UInt64: (tunnel: Tunnel, sibling: UInt32, handover: UInt64)] = [:]
    /// Bridges to users of streams in other workers.
    private(set) var bridgeCount = 0
    /// Bridges to sessions in other workers, of streams that are used here.
    let bridgesOut = BridgeCount()
    private(set) lazy var evictions = Evictions(loop)
    private(set) lazy var stranded = StrandedAgents(loop, supervisor: supervisor, routes: routes, siblings: siblings, telemetry: telemetry)
    /// The listeners that rebalancing has just sent away. After a go-away, an agent returns to the same address, as a live upgrade
    /// needs. One refusal makes it try another. Behind a load balancer, it may never return.
    private var shedListeners = ListenerCounts(lifetime: .seconds(30))
    var observer: (any TunnelObserver)?
    var streams: StreamKeeper!
    /// Called when one opened, when one ended, and when anything did that a drain may wait for.
    var opened: () -> Void = {}
    var ended: (Tunnel) -> Void = { _ in }
    var fell: () -> Void = {}

    init(
        _ loop: Loop, _ limits: YamuxLimits, telemetry: WorkerTelemetry, admission: Admission, routes: RouteTable, agents: AgentTable,
        data: DataTable, siblings: SiblingTable, entrances: Entrances, authentications: Authentications, supervisor: SupervisorLink
    ) {
        self.loop = loop
        self.limits = limits
        self.telemetry = telemetry
        self.admission = admission
        self.routes = routes
        self.agents = agents
        self.data = data
        self.siblings = siblings
        self.entrances = entrances
        self.authentications = authentications
        self.supervisor = supervisor
        bridgesOut.fell = { [unowned self] in fell() }
    }

    /// The tunnels that serve.
    var open: Dictionary<UInt64, Tunnel>.Values { tunnels.values }

    /// All of them, and those on their way.
    var count: Int { tunnels.count + registering.count + arriving.count }

    var streamCount: Int { tunnels.values.reduce(0) { $0 + ($1.session?.streamCount ?? 0) } }

    /// Whether there are sessions that stay until their agents go: those over TLS. What siblings relay stays with them: a successor has
    /// no such tunnel.
    var keepsSessions: Bool { tunnels.values.contains { !$0.isMoving && !($0.session?.mayMove ?? true) } }

    // MARK: Registration

    /// Begins to register a tunnel of the endpoint; the connection's `registered` or `registrationRefused` follows.
    func register(_ connection: UpstreamConnection, endpoint name: String, _ terms: TunnelTerms) -> Tunnel {
        let tunnel = Tunnel(self, id: supervisor.newNumber(), endpoint: routes.endpoint(named: name), terms)
        tunnel.claimPlace(agents, terms.traits)
        registering[tunnel.id] = connection
        sendRegistration(of: tunnel, TunnelQuotas(terms.quotas))
        return tunnel
    }

    private func sendRegistration(of tunnel: Tunnel, _ quotas: TunnelQuotas) {
        let kind = tunnel.agent == nil ? TunnelKind.session : .directSession
        var fields = offerLine(of: tunnel).map { ControlFields(.offers, line: $0.text) } ?? ControlFields()
        let digests = tunnel.token.digests
        // The devices of one enrolment token share their `jti`, and so one allowance of certificates.
        let hasOwnSubject = digests.subject != 0 && !authentications.isDevice(tunnel)
        if !digests.isEmpty { fields.set(.tokenOwner, number: hasOwnSubject ? digests.subject : digests.id) }
        supervisor.send(.register(tunnel: tunnel.id, endpoint: tunnel.endpoint.name, kind: kind, quotas: quotas), fields: fields)
    }

    // MARK: Claims

    /// False while the supervisor is being replaced, and after a rollback.
    var takesClaims: Bool { supervisor.features.contains(ControlFeatures(field: .offers)) }

    private func offerLine(of tunnel: Tunnel) -> OfferLine? {
        guard let offer = tunnel.offer, offer.isTracked else { return nil }
        return OfferLine(tunnel: tunnel.id, endpoint: tunnel.endpoint.name, offer: offer, isGranted: registering[tunnel.id] == nil)
    }

    /// Tells a supervisor that has just taken over what the tunnels have announced and claimed.
    func repeatOffers() {
        guard takesClaims else { return }
        let all =
            tunnels.values.filter { $0.session?.isGoingAway == false }
            + arriving.values.map(\.tunnel) + registering.values.compactMap(\.tunnel)
        supervisor.send(.offers(all.compactMap(offerLine)))
    }

    /// The supervisor has decided on a tunnel's claims, or has taken them away.
    func claimsAnswered(_ id: UInt64, _ verdict: ClaimVerdict) {
        switch verdict {
        case .granted(let port):
            registering[id]?.tunnel?.offer?.offer.port = port.map(PortWish.number)
            registrationAnswered(id, refusal: nil)
        case .refused(let status, let message):
            if let connection = registering.removeValue(forKey: id) {
                if let tunnel = connection.tunnel { freePlace(tunnel) }
                connection.claimRefused(status: status, message)
            } else if let tunnel = tunnels[id], !tunnel.isMoving {
                tunnel.close(for: .claimLost)
            }
        }
    }

    /// The supervisor answered.
    func registrationAnswered(_ id: UInt64, refusal: TunnelRefusal?) {
        if let arrived = arriving.removeValue(forKey: id) {
            if refusal == nil {
                add(arrived.tunnel, isMoved: true)
            } else {
                tunnels[id] = arrived.tunnel
                freePlace(arrived.tunnel)
                arrived.tunnel.session?.goAway()
                if !arrived.tunnel.origin.isOurs { evictions.add(arrived.tunnel, for: .refusal) }
            }
            siblings.tell(arrived.sibling, .sessionTaken(handover: arrived.handover, isTaken: refusal == nil))
            return
        }
        if refusal != nil, let reclaiming = tunnels[id] {
            wentAway(reclaiming)
            return evictions.add(reclaiming, for: .refusal)
        }
        guard let connection = registering.removeValue(forKey: id) else { return }
        guard let refusal else {
            connection.registered()
            // Its token may have been revoked while it waited for the answer.
            if let tunnel = tunnels[id], let reason = authentications.objection(to: tunnel) { tunnel.close(for: reason) }
            return
        }
        if let tunnel = connection.tunnel { freePlace(tunnel) }
        connection.registrationRefused(refusal)
    }

    /// Notes for the agent's 101 that other tunnels serve its endpoint.
    func note(others count: UInt64, of id: UInt64) { registering[id]?.otherTunnels = count }

    /// The agent left before its registration was answered.
    func registrationAbandoned(_ tunnel: Tunnel) {
        registering[tunnel.id] = nil
        freePlace(tunnel)
        unregister(tunnel)
    }

    private func outageCause(of tunnel: Tunnel, isOrderly: Bool) -> OutageCause {
        switch tunnel.cause {
        case .expired?: return .expired
        case .revoked?: return .revoked
        case .keyRemoved?: return .keyRemoved
        case .disconnected?, .claimLost?: return .disconnected
        case .silent?, .lost?: return .silent
        case nil:
            if tunnel.isSilent || tunnel.session?.failure == .keepAliveTimeout { return .silent }
            if admission.isDraining || !admission.wantsTunnels { return .nodeStopped }
            return isOrderly ? .stopped : .broken
        }
    }

    private func unregister(_ tunnel: Tunnel, _ farewell: Farewell = .none) {
        var fields = ControlFields(tunnelEnd: outageCause(of: tunnel, isOrderly: farewell != .none), address: tunnel.origin.address)
        if farewell == .stop { fields.set(.stoppedSession, number: tunnel.number) }
        supervisor.send(.unregister(tunnel: tunnel.id, endpoint: tunnel.endpoint.name), fields: fields)
    }

    /// The tunnel draws from no quota any more.
    func release(_ tunnel: Tunnel) { supervisor.send(.release(tunnel: tunnel.id)) }

    /// Makes a released tunnel draw from its quotas again. If they are used up, it takes no new requests and ends when it is idle.
    func reclaim(_ quotas: [Quota], for tunnel: Tunnel) {
        tunnel.quotas = quotas
        unregister(tunnel)
        sendRegistration(of: tunnel, TunnelQuotas(quotas))
    }

    // MARK: The life of a tunnel

    /// The tunnel serves from now on.
    func add(_ tunnel: Tunnel, isMoved: Bool = false) {
        tunnels[tunnel.id] = tunnel
        tunnel.countedUntil = loop.now
        if !isMoved { telemetry.agentLog.connected(tunnel) }
        // It may have said go-away while it was on its way from another worker: it finishes what it has.
        if tunnel.session?.isGoingAway ?? false {
            streams.retiredTunnels.add(tunnel)
            freePlace(tunnel)
            return unregister(tunnel)
        }
        routes.add(tunnel)
        observer?.tunnelOpened(tunnel, isMoved: isMoved)
        if let place = tunnel.place { agents.open(place) }
        tunnel.endpoint.serveWaiting()
        tunnel.endpoint.agentMayBeBack()
        telemetry.log.debug(.upstream, "upstream connected") { $0.field("endpoint-id", tunnel.endpoint.name) }
        if admission.isDraining {
            sendAway(tunnel, for: .shutdown)
        } else if !admission.wantsTunnels {
            sendAway(tunnel, for: .drain, after: isMoved ? .zero : StrandedAgents.stayTime)
        }
        if isMoved {
            // Its token, or the key of that, may have gone while it was on its way.
            let (token, tenant) = (tunnel.token.digests, tunnel.endpoint.tenant)
            if let reason = authentications.objection(to: tunnel) { return tunnel.close(for: reason) }
            if token.key != 0 { tunnel.keyIsKnown(authentications.hasKey(token.key, of: tenant)) }
        }
        opened()
    }

    private func freePlace(_ tunnel: Tunnel) { if let place = tunnel.place { agents.free(place) } }

    /// The tunnel takes no new streams.
    func left(_ tunnel: Tunnel, _ farewell: Farewell = .none) {
        guard routes.remove(tunnel) else { return }
        observer?.tunnelLeft(tunnel)
        freePlace(tunnel)
        unregister(tunnel, farewell)
        tunnel.endpoint.serveWaiting()
    }

    /// The agent said so.
    func wentAway(_ tunnel: Tunnel, _ farewell: Farewell = .goAway) {
        streams.retiredTunnels.add(tunnel)
        left(tunnel, farewell)
        if let agent = tunnel.agent { data.agentLeft(tunnel.endpoint.name, agent, tellsSiblings: true) }
    }

    /// The agent's time to answer is over. Its data connections are as silent as its session.
    func becameAbsent(_ tunnel: Tunnel) {
        wentAway(tunnel)
        guard let agent = tunnel.agent else { return }
        absent[agent] = tunnel
        tunnel.endpoint.data?.giveUp(agent)
    }

    /// The agent is back, and says that this session is lost.
    func endAbsence(of agent: [UInt8]) { absent[agent]?.dismiss() }

    /// The tunnel is about to be closed for that reason.
    func ending(_ tunnel: Tunnel, _ reason: TunnelEnd) {
        let text: StaticString?
        switch reason {
        case .expired:
            telemetry.tunnelExpired()
            text = "token expired; the tunnel is closed"
        case .revoked:
            telemetry.tunnelRevoked()
            text = "token revoked; the tunnel is closed"
        case .keyRemoved:
            telemetry.tunnelRevoked()
            text = "the token's key was removed; the tunnel is closed"
        case .disconnected, .claimLost, .silent, .lost: text = nil
        }
        if let text {
            telemetry.log.info(.upstream, text) {
                $0.field("endpoint-id", tunnel.endpoint.name)
                if !tunnel.origin.isOurs {
                    $0.field("hint", "agents of the original Piko exit when this happens; restart the agent with a new token")
                }
            }
        }
        if let agent = tunnel.agent { data.agentLeft(tunnel.endpoint.name, agent, tellsSiblings: true) }
    }

    /// An agent of the endpoint has come or gone. It may be one that lost its power or its network, whose old session nobody has ended: the agents are
    /// asked whether they are there.
    func askAgents(of name: String) {
        guard let endpoint = routes.known(name), endpoint.tunnels.count <= Self.askedMax else { return }
        for tunnel in endpoint.tunnels { tunnel.session?.ask() }
    }

    /// Beyond so many sessions here, a dead one has few of the requests.
    private static let askedMax = 64

    /// The agent is back with another session and has proven to be the one of this session, which is dead: requests don't wait for it any more.
    func lost(_ agent: [UInt8], of endpoint: Endpoint) {
        endpoint.data?.giveUp(agent)
        for tunnel in endpoint.tunnels where tunnel.agent == agent { tunnel.dismiss() }
        endAbsence(of: agent)
    }

    /// The tunnel is gone.
    func end(_ tunnel: Tunnel) {
        if tunnel.countedUntil != nil { telemetry.agentLog.disconnected(tunnel, tunnel.cause) }
        forget(tunnel)
        if let arrived = arriving.removeValue(forKey: tunnel.id) {
            registrationAbandoned(tunnel)
            siblings.tell(arrived.sibling, .sessionTaken(handover: arrived.handover, isTaken: false))
        }
        let failure = tunnel.session?.failure
        if let agent = tunnel.agent, authentications.bindsDataToSessions || failure == .keepAliveTimeout {
            data.agentLeft(tunnel.endpoint.name, agent, tellsSiblings: true)
        }
        ended(tunnel)
        // Its data connections are as dead as its session.
        if failure == .keepAliveTimeout, let agent = tunnel.agent { tunnel.endpoint.data?.giveUp(agent) }
        if failure != nil { telemetry.tunnelBrokeProtocol() }
        telemetry.log.debug(.upstream, "upstream disconnected") {
            $0.field("endpoint-id", tunnel.endpoint.name)
            if let failure { $0.field("error", "\(failure.reason)") }
        }
        fell()
    }

    /// Adds the time of all tunnels to the totals of their tenants.
    func countTime() { for tunnel in tunnels.values { countTime(of: tunnel) } }

    /// The time in which its agent is silent is left out.
    func countTime(of tunnel: Tunnel) {
        guard let before = tunnel.countedUntil else { return }
        let milliseconds = (loop.now - before).clampedNanoseconds / 1_000_000
        if !tunnel.isSilent { telemetry.usage?.add(tunnel.endpoint, .tunnelMilliseconds, milliseconds) }
        tunnel.countedUntil = before + .milliseconds(Int64(milliseconds))
    }

    private func forget(_ tunnel: Tunnel) {
        streams.forget(tunnel)
        countTime(of: tunnel)
        tunnel.countedUntil = nil
        left(tunnel)
        evictions.remove(tunnel)
        if let agent = tunnel.agent { absent[agent] = nil }
        tunnels[tunnel.id] = nil
        telemetry.connectionClosed(.upstream)
    }

    // MARK: Agents that are to go elsewhere

    /// Asks some agents to connect anew: other nodes have fewer.
    func shed(_ count: Int) {
        guard !admission.isDraining else { return }
        for tunnel in Array(tunnels.values.lazy.filter { !$0.wasShed && $0.session != nil }.prefix(count)) {
            tunnel.wasShed = true
            let listener = tunnel.traits.listener
            if tunnel.origin.isOurs, listener != 0 {
                noteShed(listener, of: tunnel.endpoint.name)
                siblings.tellAll(AgentNotice(tunnel.endpoint.name, .shed(listener: listener)))
            }
            sendAway(tunnel, for: .rebalance)
        }
    }

    func noteShed(_ listener: UInt32, of endpoint: String) {
        if !shedListeners.add(listener, of: endpoint, now: loop.now) { telemetry.count(stream: .noticesDropped) }
    }

    func forgetShed(_ listener: UInt32, of endpoint: String) { shedListeners.remove(listener, of: endpoint, now: loop.now) }

    /// True once for a listener that was shed. Its next attempt is welcome, because it may have no other node.
    func refusesShed(_ listener: UInt32, of endpoint: String) -> Bool {
        guard shedListeners.remove(listener, of: endpoint, now: loop.now) else { return false }
        siblings.tellAll(AgentNotice(endpoint, .shedRefused(listener: listener)))
        return true
    }

    func sendAllAway(for reason: Evictions.Reason) {
        if reason == .drain { stranded.drainBegan() }
        for tunnel in Array(tunnels.values) { sendAway(tunnel, for: reason) }
    }

    /// `delay` applies to an agent that ignores the request.
    private func sendAway(_ tunnel: Tunnel, for reason: Evictions.Reason, after delay: Duration = .zero) {
        tunnel.session?.askToLeave()
        if !tunnel.origin.isOurs { evictions.add(tunnel, for: reason, after: delay) }
    }

    /// Ends all sessions.
    func dismissAll() { for tunnel in Array(tunnels.values) { tunnel.dismissForDrain() } }

    // MARK: Handover

    /// Another worker has the tunnel now.
    func moved(_ tunnel: Tunnel) {
        forget(tunnel)
        telemetry.tunnelMoved()
        fell()
    }

    /// Goes on with a session that another worker gave away. `description`: what it said about it, then the session's state.
    func adopt(
        _ handover: UInt64, from sibling: UInt32, endpoint name: String, _ descriptor: consuming OwnedDescriptor,
        description: Span<UInt8>, bridges: [Int32]
    ) {
        telemetry.connectionOpened(.upstream, isMoved: true)
        let ends = bridges.map { number in
            BridgeEnd(loop, adopting: OwnedDescriptor(number)) { [unowned self] in
                bridgeCount -= 1
                fell()
            }
        }
        bridgeCount += ends.count
        do {
            var state = ByteBuffer()
            var terms = try MovedTunnel.read(description, state: &state)
            // Its token has met these demands. Any further one makes the agent show the token again.
            terms.token.terms = authentications.upstream(of: routes.endpoint(named: name).tenant)?.demands ?? TokenTerms()
            let tunnel = Tunnel(self, id: supervisor.newNumber(), endpoint: routes.endpoint(named: name), terms)
            let stream = try Stream(loop, adopting: descriptor)
            entrances.lease(stream, .upstream)
            do {
                try tunnel.resume(over: stream, state: state.span, bridges: ends)
            } catch {
                stream.abort()
                throw error
            }
            tunnel.claimPlace(agents)
            arriving[tunnel.id] = (tunnel, sibling, handover)
            sendRegistration(of: tunnel, TunnelQuotas(terms.quotas, isMoved: true))
        } catch {
            telemetry.connectionClosed(.upstream)
            telemetry.moveFailed()
            for end in ends { end.drop() }
            bridgeCount -= ends.count
            telemetry.log.error(.server, "a tunnel could not be taken over from another worker") {
                $0.field("endpoint-id", name)
                $0.field("error", "\(error)")
            }
            siblings.tell(sibling, .sessionTaken(handover: handover, isTaken: false))
        }
    }
}
