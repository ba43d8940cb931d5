// One listener: offers its endpoint to the server for as long as the agent runs. The shell around `ListenerMachine`, which
// decides; here its actions are performed and its events come from. Beside the session stand its data connections
// (`DataPool`), where the server takes them.

internal import PikoBase
package import PikoConfig
package import PikoReactor
package import PikoTelemetry
internal import PikoTransport
internal import PikoWire

/// What the choice of a listener's server depends on.
enum ServerStep {
    /// The server did not take the session, lost it, sends it away or is silent: another one is to be asked.
    case next
    /// The session's server is well after all, and is asked next.
    case back
    /// The server took the session.
    case took
    /// The session is over.
    case lost
}

/// A listener and its sessions.
package final class TunnelListener {
    let endpoint: String
    /// Lets a server recognise this listener when it reconnects. Redundant tunnels share it, because they are one agent.
    var id = Random.number()
    private let loop: Loop
    /// The server that the next attempt goes to.
    private var connector: ServerConnector
    let service: TunnelService
    let logger: Logger
    private let retiredSessionsMax: Int
    private let transport: TransportChoice
    private let keepAlive: Duration
    /// nil: only the session carries streams.
    let pool: DataPool?
    private var machine: ListenerMachine
    private var attempt: ConnectAttempt?
    private(set) var current: TunnelSession?
    /// The one before, until the machine has heard of the new one.
    private var previous: TunnelSession?
    /// Sessions that finish their streams, oldest first.
    private(set) var retired: [TunnelSession] = []
    /// The last session, while it is retired for its server's silence and no other has followed.
    private var absent: TunnelSession?
    private(set) var isStopping = false
    /// Nil in the library, whose listeners have no successors.
    package weak var handover: (any ListenerHandover)?
    private var timer: RetryTimer?
    package var lockout: Lockout?
    /// Whether the last attempt met a suspension or revocation, and another will follow.
    private(set) var isLockedOut = false
    /// Set before the first session, to share it with other listeners.
    lazy var memory = SessionMemory(MemoryPlan(), loop: loop, logger: logger)
    private let finished: () -> Void
    private var hasToldFinished = false
    /// What is counted of its connections.
    var gauge = ConnectionGauge()
    /// Whether the service is there, as far as it is checked. The server gives no requests to one that is not.
    package var isHealthy = true {
        didSet {
            pool?.isHealthy = isHealthy
            if isHealthy != oldValue { tellHealth() }
        }
    }
    /// Whether the current session's server goes by that.
    private var heedsHealth = false
    /// What the last session meant for `zero_copy`.
    private var splicing: Splicing?
    /// Receives each event after `isConnected` and `hasTried` are up to date.
    var report: (TunnelEvent) -> Void = { _ in }
    /// Called when a session follows one that broke or fell silent.
    package var recovered: () -> Void = {}
    /// Told of what the choice of a server depends on. The server to ask from now on; nil: the same.
    var chooseServer: (ServerStep) -> ServerConnector? = { _ in nil }
    /// The listener's other tunnels.
    var partners: () -> [TunnelListener] = { [] }
    /// Whether the machine was settled after its last action.
    private var wasSettled = false
    /// The failures beside a working partner that have been logged since the last session.
    private var spareFailures: Set<String> = []
    private static let spareFailuresMax = 8
    /// The same tunnels, if all have one URL. They take turns to connect, and each avoids the nodes of the others.
    var siblings: () -> [TunnelListener] = { [] }
    private var nodeTag: UInt64?
    private var turnTimer: CallbackTimer?
    private static let turnPause = Duration.milliseconds(50)
    private static let turnPausesMax = 40
    private var takenNodes: [UInt64] { siblings().compactMap { $0.current == nil ? nil : $0.nodeTag } }
    /// How many servers there are to choose from.
    var serverCount = 1
    /// The receive window of each stream.
    var windowBytes = YamuxLimits.initialWindowBytes
    /// What the server is told about the endpoint; nil: nothing.
    var claims: TunnelClaims?
    /// The server of the current session.
    private var sessionServer = ""
    /// Between which addresses the current session runs, and whether the machine prefers another address by now.
    private var way: NetworkWay?
    private var isWayOutdated = false
    /// The connector that made the current session.
    private var sessionConnector: ServerConnector?
    /// The address that the next attempt prefers, because it replaces a healthy session there.
    private var home: SocketAddress?
    private var attemptBegan = Instant.never
    /// The last attempt's connection, if it ended with the server's refusal.
    private var refusedWay: NetworkWay?
    /// Whether another session is to replace the current one only because its server does not answer.
    private var isSuspect = false
    /// Whether the suspect session has answered while it was too late to cancel the attempt.
    private var hasAnsweredLate = false
    private var silence: SilenceWatch?
    private(set) lazy var leftovers = LeftoverWatch(self, loop: loop, keepAlive: keepAlive)
    /// Whether the current session's server has been left for another, which the next attempt goes to.
    private var hasMovedOn = false
    /// Servers that have refused since one took a session.
    private var refusals = 0
    /// Attempts since the last session.
    private var attempts = 0
    /// How long each of several servers has to answer before the next one is asked.
    package static let firstTimeMax = Duration.seconds(5)
    /// Whether an attempt to connect has come to an end, good or bad.
    package private(set) var hasTried = false

    /// `finished` runs once, when nothing is left after `stop` or `abandon`. The service is its owner's, to be closed then.
    package init(
        endpoint: String, loop: Loop, connector: ServerConnector, service: TunnelService, logger: Logger,
        transport: TransportChoice = .auto, keepAlive: Duration = .seconds(30), limits: ListenerMachine.Limits = .init(),
        finished: @escaping () -> Void
    ) {
        self.transport = transport
        self.keepAlive = keepAlive
        pool =
            transport == .mux
            ? nil : DataPool(endpoint: endpoint, loop: loop, service: service, logger: logger, isEager: transport == .direct)

        self.endpoint = endpoint
        self.loop = loop
        self.connector = connector
        self.service = service
        self.logger = logger
        self.finished = finished
        retiredSessionsMax = limits.retiredSessionsMax
        machine = ListenerMachine(limits: limits, seed: Random.number())
        timer = RetryTimer(loop, token: { [unowned self] in self.connector.readableToken }, retry: { [unowned self] in send(.timerFired) })
        timer?.isHeld = { [unowned self] in lockout?.holds(self) ?? false }
        pool?.emptied = { [unowned self] in self.tellIfFinished() }
        pool?.used = { [unowned self] in self.current?.noteUse() }
        pool?.usedElsewhere = { [unowned self] in leftovers.wake() }
    }

    /// Whether requests can reach the service now.
    package var isConnected: Bool { machine.isConnected }

    /// Connects, and comes back for ever.
    package func start() { send(.start) }

    /// Takes nothing new and ends when what runs is done.
    package func stop() {
        isStopping = true
        isLockedOut = false
        leftovers.wake()
        pool?.stop()
        send(.stop)
    }

    /// Ends at once.
    package func abandon() {
        pool?.abandon()
        isLockedOut = false
        send(.abandon)
    }

    /// Tries again now if the listener has been refused for a long time.
    package func endLongWait() { if timer?.isWaitingLong == true { timer?.wait(.zero) } }

    /// Finds out whether the session still works.
    package func askServer() { current?.ask() }

    // MARK: Events

    /// The server opened a stream.
    func serve(_ channel: YamuxChannel, of session: TunnelSession) {
        if session.hasPreambles {
            StreamPreamble(channel, owner: session, service: service).start()
        } else {
            service.serve(IncomingStream(channel, owner: session))
        }
    }

    /// A stream of the session carries bytes until its end.
    func streamBecameRaw() { pool?.consumed() }

    /// The server wants no more of a session.
    func sessionWentAway(_ session: TunnelSession) {
        guard session === current else { return }
        logger.info(.client, "server asks to connect elsewhere") {
            $0.field("endpoint-id", endpoint)
            $0.field("addr", sessionServer)
        }
        leaveServer()
        isSuspect = false
        // A node that only has new workers keeps its agents. Otherwise it refuses the attempt.
        home = way?.peer
        report(.draining(server: sessionServer))
        send(.peerWentAway)
    }

    /// The server of a session owes an answer.
    func sessionFellSilent(_ session: TunnelSession) {
        guard session === current else { return }
        hasAnsweredLate = false
        if silence == nil {
            silence = SilenceWatch(
                loop, progress: { [unowned self] in pool?.acknowledged }, gone: { [unowned self] in leaveSilentServer() })
        }
        silence?.begin()
    }

    /// The current session's server seems to be gone. The session goes on until another one is there.
    private func leaveSilentServer() {
        guard current != nil, machine.isSettled else { return }
        logger.warn(.client, "no answer from the server; reconnecting") {
            $0.field("endpoint-id", endpoint)
            $0.field("addr", sessionServer)
        }
        leaveServer()
        suspectSilentNode()
        isSuspect = true
        send(.peerWentAway)
    }

    private func suspectSilentNode() {
        home = nil
        guard let way, !isWayOutdated else { return }
        sessionConnector?.suspect(way.peer)
    }

    /// The server has answered, or sent anything else.
    func sessionWasHeard(_ session: TunnelSession) {
        guard session === current else { return }
        silence?.end()
        guard isSuspect else { return }
        if let way { sessionConnector?.trust(way.peer, since: loop.now) }
        // A server that has the attempt's request may already send visitors through the new session.
        hasAnsweredLate = attempt?.awaitsResponse == true
        if hasAnsweredLate { return }
        isSuspect = false
        hasMovedOn = false
        attempts = 0
        if let server = chooseServer(.back) { connector = server }
        logger.info(.client, "the server answers again") {
            $0.field("endpoint-id", endpoint)
            $0.field("addr", sessionServer)
        }
        send(.peerReturned)
    }

    /// The server answers pings, but a data connection gets nothing through. A new session also replaces the idle data connections.
    func reconnectWithSmallSegments() {
        guard machine.isSettled else { return }
        connector.tuning.suspectSmallMTU()
        home = way?.peer
        send(.peerWentAway)
    }

    /// The server's time to answer is over, so the session counts as lost. Returns whether its open streams may wait.
    func keepsAbsent(_ session: TunnelSession) -> Bool {
        guard session === current else { return !isStopping || handover?.isShuttingDown == false }
        absent = session
        current = nil
        retire(session, closingOldest: machine.countRetired())
        if !isSuspect { suspectSilentNode() }
        lostSession(reason: Self.noAnswer)
        return true
    }

    private static let noAnswer = "no answer from the server"

    /// A session is over. `failure`: what it says of that itself.
    func sessionEnded(_ session: TunnelSession, error: ChannelError?, failure: YamuxError?) {
        leftovers.sessionEnded(session, isBroken: error != nil || session.isSilent || session.wasUsed && session.hasLostAddress)
        if session === absent { absent = nil }
        if session === current {
            current = nil
            if failure == .keepAliveTimeout, !isSuspect { suspectSilentNode() }
            lostSession(reason: failure == .keepAliveTimeout ? Self.noAnswer : Self.text(error))
        } else if let index = retired.firstIndex(where: { $0 === session }) {
            retired.remove(at: index)
            send(.retiredEnded)
        }
    }

    private func lostSession(reason: String) {
        silence?.end()
        pool?.sessionLost()
        _ = chooseServer(.lost)
        let action = machine.handle(.lost, now: loop.now)
        logger.warn(.client, "connection to server lost") {
            $0.field("endpoint-id", endpoint)
            $0.field("addr", sessionServer)
            $0.field("err", reason)
            if case .wait(let backoff) = action { $0.field("backoff", backoff) }
        }
        leaveServer()
        perform(action)
        report(.lost(server: sessionServer, reason: reason))
    }

    /// The machine's addresses or routes have changed. `source`: the address from which a connection to a peer would come now. Nothing happens as long
    /// as that is the session's own: its connection lives on.
    func networkChanged(_ source: (SocketAddress) -> IPAddress?) {
        if hasStrandedStreams { leftovers.probe() }
        if current == nil { return tryAgainSoon(source) }
        guard let way, !isWayOutdated, let now = source(way.peer), now != way.local.ip else { return }
        isWayOutdated = true
        logger.info(.client, "this machine's address has changed; reconnecting") {
            $0.field("endpoint-id", endpoint)
            $0.field("from", way.local.host)
            $0.field("to", "\(now)")
        }
        isSuspect = false
        if machine.isSettled { send(.peerWentAway) } else { tryAgainSoon(source) }
    }

    private var hasStrandedStreams: Bool {
        retired.contains { $0.hasLostAddress } || pool?.allConnections.contains { $0.hasLostAddress } == true
    }

    func isGone(_ way: NetworkWay?) -> Bool { connector.machine.isGone(way) }

    /// Restarts an attempt that the change affects, and shortens a wait that it may have made needless. Most changes concern other routes.
    private func tryAgainSoon(_ source: (SocketAddress) -> IPAddress?) {
        if let attempt, !machine.isFinished {
            guard attempt.isHindered(source) else { return }
            cancelConnect()
            send(.failed(.unreachable))
        } else if let refusedWay, !refusedWay.isOutdated(source) {
            return
        }
        if timer?.isScheduled ?? false { timer?.wait(.milliseconds(Int64(Random.number() % 200))) }
    }

    private func connected(_ connection: ServerConnection) {
        attempt = nil
        guard case .webSocket(let carrier) = connection.upgraded.carrier else {
            preconditionFailure("only WebSocket was offered")
        }
        func reject(_ error: ConnectError) {
            carrier.close()
            if let peer = connection.peer { connection.server.demote(peer, for: .refused) }
            connectFailed(error)
        }
        let isDirect = pool != nil && connection.upgraded.pool != nil && connection.upgraded.credential != nil
        if transport == .direct, !isDirect {
            return reject(ConnectError(status: 501, description: "the server does not offer the direct transport"))
        }
        if let tag = connection.upgraded.nodeTag, takenNodes.contains(tag) {
            return reject(ConnectError(status: 503, description: "another tunnel of this listener reached that node first"))
        }
        if let error = claims?.take(connection.upgraded, server: connector.url) { return reject(error) }
        if let peer = connection.peer { connection.server.trust(peer, since: attemptBegan) }
        sessionConnector = connection.server
        home = nil
        nodeTag = connection.upgraded.nodeTag
        if way != nil, current == nil || isSuspect { recovered() }
        if !sessionServer.isEmpty { leftovers.probe() }
        previous = current
        current = TunnelSession(
            carrier, connection, keepAlive: keepAlive, windowBytes: windowBytes, listener: self, loop: loop)
        logger.info(.client, "connected") {
            $0.field("endpoint-id", endpoint)
            if let proxy = connection.proxy {
                $0.field("addr", connector.target)
                $0.field("proxy", proxy)
            } else {
                $0.field("addr", connection.peer?.description ?? connector.target)
            }
            $0.field("transport", isDirect ? "direct" : "mux")
            if connection.upgraded.wasRewritten, let obstacle = PathVerdict.httpProxy.obstacle { $0.field("reason", obstacle) }
        }
        if service.isZeroCopy { note(Splicing(connection.upgraded, isSecure: connector.url.isSecure, isZeroCopy: true)) }
        heedsHealth = connection.upgraded.heedsHealth
        service.otherTunnels = connection.upgraded.otherTunnels
        service.clientsNeedToken = connection.upgraded.clientsNeedToken
        if !isHealthy { tellHealth() }
        gauge.metrics?.tried(succeeded: true)
        sessionServer = connector.target
        way = current?.way
        absent = nil
        if exchange(&isLockedOut, with: false) { lockout?.ended() }
        isWayOutdated = false
        isSuspect = false
        silence?.end()
        hasMovedOn = false
        attempts = 0
        refusals = 0
        spareFailures = []
        _ = chooseServer(.took)
        pool?.granted(by: connection, pathTest: pathTest(after: connection.upgraded))
        send(.opened)
        hasTried = true
        report(.certificates(missing: connection.upgraded.certificateDelay == 0 ? .unknown : .hosts([:])))
        if let addresses = claims?.addresses, !addresses.isEmpty { report(.claimed(addresses: addresses)) }
        report(.connected(server: sessionServer, isDirect: isDirect, publicURL: connection.upgraded.publicURL))
    }

    private func pathTest(after upgraded: Upgraded) -> PathTest? {
        guard transport == .auto else { return nil }
        // Only TCP services need a half-close.
        if service.needsClients { return upgraded.answersProbes ? .halfClose : nil }
        return upgraded.answersEchoes ? .echo : nil
    }

    private func note(_ current: Splicing) {
        guard exchange(&splicing, with: current) != current, !current.isSpliced else { return }
        logger.warn(.client, "zero_copy has no effect; streams work as without it") {
            $0.field("endpoint-id", endpoint)
            $0.field("reason", current.reason)
        }
    }

    package func serviceChanged() { current?.serviceReport?.serviceChanged() }

    private func tellHealth() {
        guard let current else { return }
        if heedsHealth { return current.tellHealth(isHealthy) }
        if isHealthy { return }
        logger.warn(.client, "the server does not support health checks and keeps sending requests") { $0.field("endpoint-id", endpoint) }
    }

    private func connectFailed(_ error: ConnectError) {
        refusedWay = error.status == nil ? nil : attempt?.way
        attempt = nil
        gauge.metrics?.tried(succeeded: false)
        let failure: ListenerMachine.ConnectFailure = error.failure
        isLockedOut = error.isLockout
        if !failure.isTransient { refusals += 1 }
        // The long wait after a refusal is for when all have refused.
        let waitsLong = failure.isTransient || refusals % serverCount == 0 || machine.outage.isLongRefusal
        let isSpare = error.isTransient && partners().contains { $0.machine.isSettled }
        let action = machine.handle(.failed(waitsLong ? failure : .unreachable, isSpare: isSpare), now: loop.now)
        let isRepeat = isSpare && !noteSpareFailure(error)
        logger.log(isRepeat ? .debug : error.isTransient ? .warn : .error, .client, "connect failed") {
            $0.field("endpoint-id", endpoint)
            $0.field("addr", connector.target)
            $0.field("err", error.description)
            let name = ListenerHint.permittedName(for: endpoint, message: error.description)
            if let hint = name ?? UpgradeHints.hint(.upstream, status: error.status, message: error.description) { $0.field("hint", hint) }
            if case .wait(let backoff) = action { $0.field("backoff", backoff) }
        }
        let server: String = connector.target
        moveOn()
        perform(action)
        hasTried = true
        report(.refused(server: server, error))
        if hasAnsweredLate, let current { sessionWasHeard(current) }
    }

    /// Returns whether the failure is news. The endpoint is reachable, so one warning for each cause is enough.
    private func noteSpareFailure(_ error: ConnectError) -> Bool {
        spareFailures.count < Self.spareFailuresMax && spareFailures.insert("\(connector.target) \(error)").inserted
    }

    private func moveOn() {
        if let next = chooseServer(.next) { connector = next }
    }

    /// The current session's server is of no use any more. Once for a session; an attempt that is under way goes where it goes.
    private func leaveServer() {
        if hasMovedOn || attempt != nil { return }
        hasMovedOn = true
        moveOn()
    }

    // MARK: Actions

    private func send(_ event: ListenerMachine.Event) {
        perform(machine.handle(event, now: loop.now))
    }

    private func perform(_ action: ListenerMachine.Action) {
        switch action {
        case .none:
            break
        case .connect:
            connect()
        case .wait(let duration):
            timer?.wait(duration)
        case .retire(let closingOldest, let next):
            let session = current
            current = nil
            retire(session, closingOldest: closingOldest)
            switch next {
            case .nothing: break
            case .cancelConnect: cancelConnect()
            case .cancelWait: timer?.cancel()
            }
        case .retirePrevious(let closingOldest):
            let session = previous
            previous = nil
            retire(session, closingOldest: closingOldest)
        case .cancelConnect:
            cancelConnect()
        case .cancelWait:
            timer?.cancel()
        case .closeAll:
            closeAll()
        }
        gauge.set(isConnected)
        tellPartners()
        tellIfFinished()
    }

    private func tellPartners() {
        let hasLeft = wasSettled && !machine.isSettled
        wasSettled = machine.isSettled
        guard hasLeft, !isStopping, !machine.isFinished else { return }
        for partner in partners() { partner.send(.partnerLeft) }
    }

    private func connect(pauses: Int = 0) {
        if pauses < Self.turnPausesMax, siblings().contains(where: { $0.attempt != nil }) {
            turnTimer = CallbackTimer(loop) { [unowned self] in connect(pauses: pauses + 1) }
            turnTimer?.schedule(after: Self.turnPause)
            return
        }
        var target = ConnectTarget("/piko/v1/upstream/\(endpoint)")
        var offers =
            (pool != nil ? ["\(Direct.transport)"] : []) + (service.needsClients ? ["\(Direct.preambles)"] : [])
            + (service.saysUnreached ? ["\(Direct.unreached)"] : []) + ["\(Direct.health)"] + (isHealthy ? [] : ["\(Direct.unhealthy)"])
        if service.carriesGRPC { offers.append("\(GRPC.offer)") }
        if service.namesVisitors { offers.append("\(Direct.visitor)") }
        target.fields = ["x-piko-transport: \(offers.joined(separator: ", "))", "x-piko-listener: \(String(id, radix: 16))"]
        if let claims { target.fields.append(claims.field) }
        if !siblings().isEmpty { target.fields.append("x-piko-avoid: \(([0] + takenNodes).map(String.init).joined(separator: ","))") }
        target.hasDigest = transport == .auto
        target.isPaced = true
        target.addresses = .nearest(home: home.take())
        attemptBegan = loop.now
        target.offersZeroCopy = service.isZeroCopy
        target.triesAllAddresses = !machine.outage.isLongRefusal
        if isSuspect { connector.tuning.suspectSmallMTU() }
        refusedWay = nil
        // The session before was lost: the server is to use its data connections no more.
        let isLost = current == nil && absent == nil || isGone(way)
        if isLost, let credential = pool?.credential { target.fields.append("x-piko-credential: \(credential)") }
        if attempts < serverCount, serverCount > 1 { target.timeMax = Self.firstTimeMax }
        attempts += 1
        attempt = connector.connect(target) { [unowned self] result in
            switch result {
            case .success(let connection): self.connected(connection)
            case .failure(let error): self.connectFailed(error)
            }
        }
        report(.connecting(server: connector.target))
    }

    private func cancelConnect() {
        turnTimer?.cancel()
        attempt?.cancel()
        attempt = nil
    }

    private func retire(_ session: TunnelSession?, closingOldest: Bool) {
        guard let session else { return }
        retired.append(session)
        session.retire()
        // Last, because it comes back here as `sessionEnded`.
        if closingOldest { retired.first?.close(for: .draining) }
    }

    private func closeAll() {
        cancelConnect()
        timer?.cancel()
        let sessions = retired + (current.map { [$0] } ?? [])
        current = nil
        retired = []
        for session in sessions { session.close(for: .draining) }
    }

    private func tellIfFinished() {
        guard machine.isFinished, pool?.isEmpty ?? true, !hasToldFinished else { return }
        hasToldFinished = true
        leftovers.passLosses()
        finished()
    }

    package static func text(_ error: ChannelError?) -> String {
        switch error {
        case nil: "closed"
        case .system(let code): SystemError(code: code, call: "receive").description
        case .reset: "connection reset"
        case .protocolViolation: "protocol violation"
        case .carrierLost, .truncated: "connection closed by the server"
        }
    }
}
