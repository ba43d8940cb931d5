// An agent's session and the endpoint it serves. In routing from its registration until it goes away or ends.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

extension AgentTraits {
    /// Only our HTTP listeners offer gRPC, and only they are known to read every body. Any other stream needs `BodyEndings`.
    var isHTTPListener: Bool { contains(.carriesGRPC) }
}

/// A stream of a tunnel that serves one request after another.
private final class TunnelUpstream: HTTPUpstream {
    private weak var tunnel: Tunnel?
    private let stream: YamuxChannel

    init(_ channel: YamuxChannel, of tunnel: Tunnel) {
        self.tunnel = tunnel
        stream = channel
        super.init(channel, pool: tunnel.pool)
    }

    override var leadsToService: Bool { tunnel?.traits.isHTTPListener != true }
    override var takesAdmissionMark: Bool { !leadsToService }

    override func willSendBody(isAdmitted: Bool) {
        guard leadsToService else { return }
        // The original's agent cuts large responses to a body, unless the request says `Connection: close`.
        guard let tunnel, tunnel.origin.isOurs else { return ending = .announced }
        let table = tunnel.table
        ending = tunnel.endpoint.bodyEndings.ending(isAdmitted: isAdmitted, workers: table.routes.workerCount, now: table.loop.now)
    }

    override func closesLater(isAnnounced: Bool) -> Bool {
        guard isAnnounced, ending == .byService, let tunnel else { return false }
        return tunnel.endpoint.bodyEndings.awaitClose(of: self, on: tunnel.table.loop)
    }

    /// A request that waits for a stream may have this one.
    override func becameIdle() {
        defer { tunnel?.endpoint.serveWaiting() }
        if isDedicated {
            tunnel?.logins[ObjectIdentifier(self)] = self
            return
        }
        // Only a stream's end returns its grown window to the budget. Our agents have a small one; others have fixed windows.
        if stream.holdsScarceWindow || stream.hasGrownSendWindow && tunnel?.origin.isOurs == true { giveUp() }
    }

    override func ended() { if isDedicated { tunnel?.logins[ObjectIdentifier(self)] = nil } }
}

/// Where a tunnel comes from, for those who watch the node.
struct TunnelOrigin {
    /// When its agent connected: seconds since 1970.
    var since = SystemClock.unixSeconds
    /// The agent's address, and how its program calls itself (`User-Agent`); empty: not known.
    var address = ""
    var program = ""

    static let textBytesMax = 128

    /// Whether the agent is one of ours. Those connect again however their session ends, and leave when they are asked to.
    var isOurs: Bool { program.hasPrefix("piko/") }
}

/// One tunnel of this worker.
final class Tunnel: MuxSessionDelegate {
    /// Unique in this worker.
    let id: UInt64
    /// Where it is counted what its agent serves; nil: nowhere, since there are too many.
    private(set) var place: AgentPlace?
    /// The agent's traits when the session came to this worker.
    private(set) var traits: AgentTraits = []
    var endpoint: Endpoint
    /// The identifier of the agent's data connections beside this session; nil: it opens none.
    let agent: [UInt8]?
    /// Whether every stream begins with who its client is: the agent asked for that.
    let hasPreambles: Bool
    /// Idle HTTP connections over streams of the session.
    let pool: UpstreamPool
    /// Streams that are dedicated to a client. Idle ones give way when the session is full or must end.
    fileprivate var logins: [ObjectIdentifier: TunnelUpstream] = [:]
    fileprivate let table: TunnelTable
    private(set) var session: MuxSession?
    let origin: TunnelOrigin
    /// Until when its time is in the tenant's totals; nil: it doesn't serve yet.
    var countedUntil: Instant?
    /// When the agent last said that it can't reach its service.
    var serviceDownAt: Instant?
    /// When the agent said that a client has failed, but that the service may only be restarting.
    var serviceSuspectAt: Instant?
    /// Whether its agent was asked to connect anew for the sake of balance.
    var wasShed = false
    private var wasAbsent = false
    /// Whether its agent owes an answer.
    private(set) var isSilent = false
    /// When its token ends, and the tunnel with it: seconds since 1970; nil: never.
    private(set) var expiry: UInt64?
    /// What it draws from, by its token.
    var quotas: [Quota]
    /// Whom its token stands for; nothing when it came without one.
    private(set) var token: TokenIdentity
    /// What its agent has announced and claimed. Once granted, the port has a number.
    var offer: TunnelOffer?
    /// Why this node ended it; nil: it didn't.
    private(set) var cause: TunnelEnd?
    private var reminder: ExpiryTimer?
    private var end: ExpiryTimer?
    private var warning: ExpiryTimer?
    /// Runs while the token's key is gone.
    private var removal: CallbackTimer?

    /// How long an agent has to come back with another token when its token's key is removed: longer than ours waits after a refusal.
    private static let removalTime = Duration.seconds(30)

    /// The most idle streams kept, and for how long. The public agents serve each stream as an HTTP/1.1 connection of its
    /// own without a time limit.
    private static let idleStreamsMax = 1_024
    private static let idleStreamTime = Duration.seconds(30)

    init(_ table: TunnelTable, id: UInt64, endpoint: Endpoint, _ terms: TunnelTerms) {
        self.table = table
        self.id = id
        self.endpoint = endpoint
        agent = terms.agent
        hasPreambles = terms.hasPreambles
        expiry = terms.expiry
        quotas = terms.quotas
        token = terms.token
        origin = terms.origin
        offer = terms.offer
        pool = UpstreamPool(table.loop, idleMax: Self.idleStreamsMax, idleTimeout: Self.idleStreamTime)
    }

    /// The agent's number: that of its data connections, or else one of its address and time, so that another worker that gets the session
    /// knows it again.
    var number: UInt64 {
        if let agent { return DataUpstream.number(of: agent) }
        return AgentRegion.key(Array("\(origin.address) \(origin.since) \(endpoint.name)".utf8).span)
    }

    /// Whether that listener has opened it. 0 stands for an unknown one.
    func belongs(to listener: UInt32) -> Bool { listener != 0 && traits.listener == listener }

    /// Whether its agent has announced TCP, TLS or UDP.
    var isStreamListener: Bool { offer?.offer.kind ?? .http != .http }

    /// Whether its token's key has been removed.
    var lacksKey: Bool { removal != nil }

    /// Takes a place among the endpoint's agents. Another worker, from which the session comes, has said what the agent can do.
    func claimPlace(_ agents: AgentTable, _ offered: AgentTraits? = nil) {
        traits = offered ?? agents.lastTraits(of: number, endpoint)?.subtracting([.pending, .silent]) ?? []
        if agent != nil { traits.insert(.direct) }
        place = agents.claim(endpoint, number: number, traits)
        endpoint.agents = nil
    }

    /// Starts the session over the upgraded connection.
    func start(over carrier: WebSocketChannel) {
        session = MuxSession(table.loop, carrier: carrier, role: .server, limits: limits, delegate: self)
        if !origin.isOurs { session?.resetIfProcessDies() }
        watchExpiry(since: origin.since)
    }

    private var limits: YamuxLimits {
        var limits = table.limits.within(quotas)
        limits.acceptsCalls = origin.isOurs
        limits.outlastsAbsence = origin.isOurs
        return limits
    }

    /// Seconds until the token ends the tunnel. 0: it never does.
    var secondsLeft: UInt64 { expiry.map { max($0 - min($0, SystemClock.unixSeconds), 1) } ?? 0 }

    /// Goes on with another token.
    func renew(_ token: TokenIdentity, expiry: UInt64?) {
        (self.token, self.expiry) = (token, expiry)
        (reminder, end, warning, removal) = (nil, nil, nil, nil)
        watchExpiry(since: SystemClock.unixSeconds)
    }

    /// Asks the agent to call. From a server, the health ping means that.
    func ring() { if !isMoving { session?.tellHealth(true) } }

    private func warnOfExpiry() {
        table.telemetry.count(fleet: .expiryWarnings)
        table.telemetry.log.warn(.upstream, "an agent's token expires soon; give the agent a new one") {
            $0.field("endpoint-id", endpoint.name)
            $0.token(subject: token.subject, id: token.id)
            $0.field("expires_in", Duration.seconds(Int64(clamping: secondsLeft)))
        }
    }

    private func watchExpiry(since: UInt64) {
        guard let expiry else { return }
        end = ExpiryTimer(table.loop, at: expiry) { [unowned self] in close(for: .expired) }
        if let lead = ExpiryWarning.lead(life: secondsLeft) {
            warning = ExpiryTimer(table.loop, at: expiry - lead) { [unowned self] in warnOfExpiry() }
        }
        guard let early = ExpiryReminder.time(expiry: expiry, since: since, now: SystemClock.unixSeconds) else { return }
        reminder = ExpiryTimer(table.loop, at: early) { [unowned self] in askToReconnect() }
    }

    /// Asks the agent for a new tunnel. This one gives up its quota, so that the new one isn't refused.
    func askToReconnect() {
        if !quotas.isEmpty { table.release(self) }
        quotas = []
        session?.askToLeave()
    }

    /// Ends the session; its agent connects again, unless it has said go-away.
    func dismiss() {
        if origin.isOurs { session?.close() } else { session?.dismiss() }
    }

    /// The same, because the agent's time to leave is over.
    func dismissForDrain() {
        session?.cutCause = .draining
        dismiss()
    }

    /// Whether no stream of the session is in use; some may wait for requests.
    var isUnused: Bool { !isMoving && session?.hasUsedStreams(besides: pool.count + logins.values.count(where: \.isIdle)) != true }

    /// Ends the session for that reason.
    func close(for reason: TunnelEnd) {
        cause = reason
        session?.cutCause = reason.cutCause
        table.ending(self, reason)
        // Agents of Piko v0.9 come back only after a session that broke.
        if reason.isPassing { dismiss() } else { session?.close(code: 1008, reason: reason.reason) }
    }

    /// Whether the key of its token is still there. If it isn't, the agent is asked to come back with another token, and has a little time for that.
    func keyIsKnown(_ isKnown: Bool) {
        if isKnown {
            removal = nil
        } else if removal == nil {
            let timer = CallbackTimer(table.loop) { [unowned self] in close(for: .keyRemoved) }
            timer.schedule(after: Self.removalTime)
            removal = timer
            askToReconnect()
        }
    }

    /// Whether the agent takes no stream at the moment, but will: through this session, or through the one that replaces it.
    var isFull: Bool { isMoving || isHeld || session?.isFull ?? false || session?.streamIDs == .exhausted }

    /// Whether a stream waits for a request.
    var hasIdle: Bool { !isHeld && (pool.count > 0 || logins.values.contains(where: \.isIdle)) }

    /// Whether a stream carries a request or a connection.
    var isInUse: Bool { session?.streamCount ?? 0 > pool.count }

    /// Whether new requests wait, so that the session can become idle.
    var isHeld = false { didSet { if oldValue, !isHeld { endpoint.serveWaiting() } } }

    /// Whether streams wait for another request. If not, those that wait are closed.
    var poolsStreams: Bool {
        get { pool.idleMax > 0 }
        set {
            pool.idleMax = newValue ? Self.idleStreamsMax : 0
            if !newValue { pool.close { _ in true } }
        }
    }

    func closeIdleLogins() { for login in Array(logins.values) { login.closeIfIdle() } }

    /// Whether the session is on its way to another worker.
    private(set) var isMoving = false

    /// Takes the session out of this worker.
    func move(_ done: @escaping (consuming OwnedDescriptor, consuming ByteBuffer, [Int32]) -> Void) {
        isMoving = true
        removal = nil
        pool.close()
        session?.move(counting: table.bridgesOut, done)
    }

    /// Goes on with a session that another worker gave away.
    func resume(over stream: Stream, state: Span<UInt8>, bridges: [BridgeEnd]) throws(StateReadError) {
        session = try MuxSession(
            table.loop, over: stream, role: .server, limits: limits, state: state, bridges: bridges, delegate: self)
        if !origin.isOurs { session?.resetIfProcessDies() }
        watchExpiry(since: origin.since)
    }

    /// A new stream to the agent; nil when it takes none. `asks`: the agent says first whether it reached its service; it must know preambles.
    func open(for client: PeerAddress, asks: Bool = false) -> YamuxChannel? {
        if isHeld { return nil }
        session?.noteUse()
        guard let channel = session?.open() else {
            // Streams that only wait for requests make room, for whoever waits.
            if isFull, !isMoving { (pool.take() ?? logins.values.filter(\.isIdle).min { $0.idleSince < $1.idleSince })?.closeIfIdle() }
            return nil
        }
        if hasPreambles {
            var preamble = ByteBuffer()
            DirectPreamble.write(client: client.bytes.span, asks: asks, into: &preamble)
            channel.write(preamble.span)
        }
        return channel
    }

    /// A connection for one request: an idle one when that may be tried, else a new stream.
    func upstream(fresh: Bool, for client: PeerAddress) -> HTTPUpstream? {
        if !fresh, !isHeld, let idle = pool.take() {
            session?.noteUse()
            return idle
        }
        guard let channel = open(for: client) else { return nil }
        return TunnelUpstream(channel, of: self)
    }

    override func session(_ session: MuxSession, accepted channel: YamuxChannel) {
        if let observer = table.observer { observer.tunnel(self, accepted: channel) } else { channel.abort() }
    }

    override func sessionWentAway(_ session: MuxSession) {
        table.wentAway(self)
        pool.close()
    }

    override func session(_ session: MuxSession, isHealthy: Bool) {
        if let place { table.agents.setHealth(place, endpoint, isGood: isHealthy) }
    }

    override func sessionFellSilent(_ session: MuxSession) {
        table.countTime(of: self)
        isSilent = true
        table.streams.silentAgents.fellSilent(self)
        if let place { table.agents.fellSilent(place, endpoint) }
    }

    /// The tunnel leaves routing, and requests without a response look for another agent.
    override func sessionOutlastsAbsence(_ session: MuxSession) -> Bool {
        if isUnused { return false }
        guard !exchange(&wasAbsent, with: true) else { return true }
        table.becameAbsent(self)
        pool.close()
        for stream in session.streams { (stream.delegate as? TunnelUpstream)?.giveUp() }
        // An agent that has not noticed anything must open another tunnel.
        session.goAway()
        return !isUnused
    }

    override func sessionIsAwaited(_ session: MuxSession) -> Bool { !isUnused }

    override func sessionWasHeard(_ session: MuxSession) {
        table.countTime(of: self)
        isSilent = false
        table.streams.silentAgents.wasHeard(self)
        if let place { table.agents.wasHeard(place, endpoint) }
    }

    override func sessionMayOpen(_ session: MuxSession) {
        endpoint.serveWaiting()
    }

    override func session(_ session: MuxSession, streamIDsBecame supply: StreamIDSupply) {
        if supply == .low { replaceSession() } else { endExhausted(session) }
    }

    private func replaceSession() {
        table.telemetry.count(stream: .idsLow)
        table.telemetry.log.info(.upstream, "a tunnel is running out of stream IDs; replacing it") {
            $0.field("endpoint-id", endpoint.name)
        }
        if origin.isOurs { askToReconnect() } else { table.evictions.add(self, for: .streamIDs) }
    }

    /// Our agents keep their open streams. An original agent reconnects only after its session broke.
    private func endExhausted(_ session: MuxSession) {
        table.telemetry.count(stream: .idsExhausted)
        table.telemetry.log.warn(.upstream, "a tunnel has no stream IDs left; its agent must reconnect") {
            $0.field("endpoint-id", endpoint.name)
        }
        if origin.isOurs { sessionWentAway(session) } else { dismiss() }
    }

    override func sessionIdle(_ session: MuxSession) {
        // The agent said go-away and closes when it is done; we do, when we said it.
        if table.admission.isDraining || session.streamIDs == .exhausted { dismiss() }
    }

    override func sessionEnded(_ session: MuxSession, error: ChannelError?) {
        reminder = nil
        end = nil
        warning = nil
        removal = nil
        table.end(self)
        pool.close()
    }
}
