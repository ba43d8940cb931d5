// The data connections of one listener: opens them as `DataPoolMachine` says, while they pay (`DataDemand`), with the credential
// that the session's 101 brought, and lets them serve. docs/dev/protocol-direct.md specifies what goes over the wire.

internal import PikoBase
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTransport
internal import PikoWire

/// A listener's data connections.
final class DataPool {
    let service: TunnelService
    private let endpoint: String
    private let loop: Loop
    /// The server of the session that stands; nil before the first.
    private var connector: ServerConnector?
    /// That session's address comes first, because another one may lead to another node.
    private var addresses = AddressChoice.any
    private let logger: Logger
    #if !DEBUG
    @safe @exclusivity(unchecked)
    #endif
    private var machine: DataPoolMachine
    #if !DEBUG
    @safe @exclusivity(unchecked)
    #endif
    private var demand = DataDemand()
    /// Whether any request is a reason to open a connection.
    private let isEager: Bool
    /// Whether heavy traffic has missed a connection since the last one opened. A full server then makes room.
    private var isInNeed = false
    /// Whether the session's server lets streams leave TLS.
    private var isZeroCopy = false
    /// Whether it marks the requests that came through another worker or node.
    private var marksDetours = false
    /// The connections at the session's worker, and with zero-copy only the unused ones. Other workers send a visitor there if they have none.
    private var atHome: Set<ObjectIdentifier> = []
    /// The connections of the last session that have carried nothing yet, and when each opened.
    private var unused: [ObjectIdentifier: Instant] = [:]
    /// A connection that closes unused within this time counts as a failed dial.
    private static let shortestLife = Duration.seconds(1)
    /// Set before the first session.
    var budget = IdleBudget()
    /// That of the last session; nil: it had none.
    private(set) var credential: String?
    /// Counts the sessions; a connection that was asked for in an earlier one brings nothing for this one.
    private var session = 0
    private var renewals = 0
    private var attempts: [ObjectIdentifier: ConnectAttempt] = [:]
    private var connections: [ObjectIdentifier: DataConnection] = [:]
    private var sending: [ObjectIdentifier] = []
    private var unsampled: [ObjectIdentifier] = []
    private static let sampleSize = 32
    private var timer: CallbackTimer?
    private var settle: CallbackTimer?
    private var lastWarning: Instant?
    /// The probe that the path must pass first.
    private var pathTest: PathTest?
    /// Whether the listener takes no new streams.
    private(set) var isStopping = false
    /// Whether the server must have heard of that.
    private(set) var hasSettled = false
    /// Only the session's node hears of the service's health. Other nodes stop using an unhealthy one when its connections end.
    var isHealthy = true { didSet { if isHealthy, !oldValue { send(.tick) } } }
    /// Called when nothing is left after `stop`.
    var emptied: () -> Void = {}
    /// Called when a connection gets a stream or a request.
    var used: () -> Void = {}
    /// Called too if that connection leads to another node than the session.
    var usedElsewhere: () -> Void = {}
    /// The server's numbers for the last session and its node.
    private var sessionNumber: UInt64?
    private var sessionNode: UInt64?
    /// The nodes that connections have led to, the oldest first.
    private(set) var recentNodes: [UInt64] = []
    private static let recentNodesMax = 31

    init(endpoint: String, loop: Loop, service: TunnelService, logger: Logger, isEager: Bool = false) {
        self.isEager = isEager
        self.endpoint = endpoint
        self.loop = loop
        self.service = service
        self.logger = logger
        machine = DataPoolMachine(seed: Random.number())
        timer = CallbackTimer(loop) { [unowned self] in self.send(.tick) }
    }

    /// Whether nothing is open.
    var isEmpty: Bool { machine.isEmpty }

    var allConnections: [DataConnection] { Array(connections.values) }
    var busyConnections: [DataConnection] { connections.values.filter(\.isBusy) }

    /// A session began: what its server grants.
    func granted(by connection: ServerConnection, pathTest: PathTest?) {
        self.pathTest = pathTest
        // Whatever ended the last session may also have cut the probe.
        if pathTest == .echo { connection.server.check(for: .echo).recheckObstacle() }
        connector = connection.server
        addresses = connection.proxy == nil ? connection.peer.map(AddressChoice.first) ?? .any : .any
        credential = connection.upgraded.credential
        session += 1
        sessionNumber = connection.upgraded.sessionNumber
        sessionNode = connection.upgraded.nodeMark
        isZeroCopy = service.isZeroCopy && connection.upgraded.permitsZeroCopy
        marksDetours = connection.upgraded.marksDetours
        atHome = []
        unused = [:]
        for old in connections.values { old.doubtIfIdle() }
        send(.granted(credential == nil ? nil : connection.upgraded.pool))
    }

    /// No worker has the session, so the search for a connection to that worker ends.
    func sessionLost() { isZeroCopy = false }

    /// The session's token was renewed.
    func renewed(_ credential: String) {
        guard self.credential != nil else { return }
        self.credential = credential
        renewals += 1
    }

    /// A stream or an exchange came through the session. `isAlone`: no other runs there.
    func sessionWasUsed(tookDetour: Bool, isAlone: Bool) {
        if service.isHTTP { demand.noteRequest(now: loop.now) }
        // The server sends overlapping requests of the session's own worker that way by choice. Such a request can arrive after the other
        // has ended here. So one that runs alone proves nothing if that worker has a connection.
        let lackedShortcut = tookDetour || isAlone && machine.busy == 0 && atHome.isEmpty
        let wasChosen = marksDetours && !lackedShortcut
        if level >= (wasChosen ? .heavy : .busy) { missed() }
    }

    /// A data connection would have served better.
    private func missed() {
        // A raw stream is a visitor's whole connection, and may carry any amount.
        let alwaysOpens = isEager || !service.isHTTP
        let opens = alwaysOpens || demand.missOpensConnection(unused: unused.count + machine.opening, now: loop.now)
        send(opens ? .missed : .missedBesideUnused)
    }

    /// A stream, of whatever way, carries bytes until its end.
    func consumed() {
        demand.noteStream(now: loop.now)
        if !isSurplus { send(.consumed) }
    }

    /// An exchange of either transport has carried this many bytes of bodies.
    func carried(bodyBytes: UInt64) { openIfItNowPays { demand.noteBodies(bodyBytes, now: loop.now) } }

    /// A TCP stream of either transport has ended, or is no longer short.
    func measured(_ stream: StreamExtent) { openIfItNowPays { demand.note(stream, now: loop.now) } }

    private func openIfItNowPays(after change: () -> Void) {
        let before = level
        change()
        if level > before { send(.missed) }
    }

    /// Lost packets delay the session's requests.
    func sessionLostPackets() { demand.noteLoss(now: loop.now) }

    var level: DataDemand.Level { isEager || isZeroCopy ? .heavy : demand.level(at: loop.now) }

    /// Whether the session alone would serve the traffic as well.
    private var isSurplus: Bool { level == .none }

    /// Changes whenever the server's machine acknowledges something of a connection; nil: none waits for that.
    var acknowledged: UInt64? {
        let waiting = connections.values.filter(\.awaitsPeer)
        return waiting.isEmpty ? nil : waiting.reduce(0) { $0 &+ ($1.acknowledgedMark ?? 0) }
    }

    /// Each connection costs a system call. So it looks at those that were last seen sending, and at the others in turn.
    func sampleActivity() -> [TCPActivity] {
        if unsampled.isEmpty { unsampled = Array(connections.keys) }
        let keys = Set(sending + unsampled.suffix(Self.sampleSize))
        unsampled.removeLast(min(Self.sampleSize, unsampled.count))
        let found = keys.compactMap { key in connections[key]?.activity.map { (key: key, activity: $0) } }
        sending = found.filter { $0.activity.timeouts > 0 || $0.activity.quietTime < .seconds(1) }.prefix(Self.sampleSize).map(\.key)
        return found.map(\.activity)
    }

    // MARK: From the connections

    func taken(_ connection: DataConnection) {
        if isZeroCopy { atHome.remove(ObjectIdentifier(connection)) }
        used()
        if connection.node != sessionNode { usedElsewhere() }
        if service.isHTTP { demand.noteRequest(now: loop.now) }
        send(.taken)
    }

    func firstUsed(_ connection: DataConnection) { unused[ObjectIdentifier(connection)] = nil }

    func released() { send(.released) }

    func ended(_ connection: DataConnection, wasIdle: Bool) {
        connections[ObjectIdentifier(connection)] = nil
        atHome.remove(ObjectIdentifier(connection))
        if let openedAt = unused.removeValue(forKey: ObjectIdentifier(connection)), loop.now - openedAt < Self.shortestLife {
            send(.closedEarly)
            // A single close may come from a worker that retires.
            if machine.earlyCloses > 1 { warn(ConnectError(status: nil, description: Self.earlyClose)) }
        } else {
            send(.closed(wasIdle: wasIdle))
        }
        tellIfEmpty()
    }

    private static let earlyClose = "new connections are closed unused; if a proxy carries only WebSockets, set connect.transport to mux"

    func preambleRefused() {
        logger.error(.client, "data connection: the server sent an invalid preamble") { $0.field("endpoint-id", endpoint) }
    }

    // MARK: Opening

    private func send(_ event: DataPoolMachine.Event) {
        // An eager listener misses connections that it does not need.
        if event == .missed { isInNeed = demand.level(at: loop.now) == .heavy } else if event == .opened { isInNeed = false }
        // A stream that begins in the session stays in TLS, so even the first one must find a connection.
        machine.lacksReserve = isZeroCopy && atHome.isEmpty
        let before = machine.idle + machine.opening
        // The listener's only spare connection may be the one that this event takes away.
        let takesSpare = event == .taken || event == .closed(wasIdle: true) || event == .closedEarly || event == .askedToRedial
        let own = takesSpare ? before - 1 : before
        let total = before + machine.busy
        let room = budget.room(for: max(level, demand.budgetLevel(at: loop.now)), own: own)
        let count = machine.handle(event, now: loop.now, allowed: isHealthy ? min(room, budget.connectionsLeft) : 0)
        budget.connectionsLeft -= machine.idle + machine.opening + machine.busy - total
        budget.count += machine.idle + machine.opening - before
        for _ in 0..<count { open() }
        let deadline = machine.nextDeadline
        if deadline == .never { timer?.cancel() } else { timer?.schedule(at: deadline) }
    }

    private func open() {
        guard let credential, let connector else { preconditionFailure("granted without a credential") }
        var target = ConnectTarget("/piko/v1/data/\(endpoint)")
        target.fields = ["x-piko-credential: \(credential)"]
        let level = level
        var offers = ["\(Direct.redial)"]
        if level == .busy || isInNeed { offers.append("\(level == .busy ? Direct.shortcut : Direct.needed)") }
        if service.namesVisitors { offers.append("\(Direct.visitor)") }
        target.fields.append("x-piko-transport: \(offers.joined(separator: ", "))")
        target.raw = Direct.dataProtocol
        target.offersWebSocket = false
        target.showsToken = false
        target.offersZeroCopy = isZeroCopy
        target.addresses = addresses
        target.pathTest = pathTest
        var key: ObjectIdentifier?
        let (session, number, renewals) = (session, sessionNumber, renewals)
        let attempt = connector.connect(target) { [unowned self] result in
            if let key { self.attempts[key] = nil }
            self.opened(result, of: session, number: number, for: level, hasOldToken: renewals != self.renewals)
        }
        key = ObjectIdentifier(attempt)
        attempts[ObjectIdentifier(attempt)] = attempt
    }

    private func opened(
        _ result: Result<ServerConnection, ConnectError>, of session: Int, number: UInt64?, for level: DataDemand.Level, hasOldToken: Bool
    ) {
        switch result {
        case .success(let connection):
            guard case .raw(let stream, let leftover) = connection.upgraded.carrier else {
                preconditionFailure("no WebSocket was offered")
            }
            if connection.upgraded.asksToRedial {
                stream.close()
                send(session == self.session ? .askedToRedial : .openOutdated)
                return tellIfEmpty()
            }
            // The newest is good for the longest; one of a session that another has followed is of no use.
            if session == self.session, !hasOldToken, let fresh = connection.upgraded.credential { credential = fresh }
            let data = DataConnection(stream, leftover: leftover, connection, session: number, pool: self)
            data.level = level
            if let node = data.node, !recentNodes.contains(node) { recentNodes = recentNodes.suffix(Self.recentNodesMax - 1) + [node] }
            connections[ObjectIdentifier(data)] = data
            if session == self.session, connection.upgraded.isHome { atHome.insert(ObjectIdentifier(data)) }
            if session == self.session { unused[ObjectIdentifier(data)] = loop.now }
            send(.opened)
            data.start()
        case .failure(let error):
            if session == self.session {
                // The probe has logged its verdict. Retries cost nothing until the next probe is due.
                if !error.isObstructed { warn(error) }
                send(.openFailed)
            } else {
                send(.openOutdated)
            }
            tellIfEmpty()
        }
    }

    /// Streams go through the session meanwhile, so once a minute is enough.
    private func warn(_ error: ConnectError) {
        if let lastWarning, loop.now - lastWarning < .seconds(60) { return }
        lastWarning = loop.now
        logger.warn(.client, "no direct connection; requests use the main connection and still work") {
            $0.field("endpoint-id", endpoint)
            if let connector { $0.field("addr", connector.target) }
            $0.field("err", error.description)
        }
    }

    // MARK: The end

    /// How long the server's workers may take to hear of the end. They close what is idle then, so that the agent rarely waits for so long.
    /// A connection that is closed before costs a request that may not be repeated.
    private static let settleTime = Duration.seconds(3)

    /// Takes no new streams, and ends when what runs is done; `emptied` is called then. Streams that are on their way when
    /// the server hears of it are still served, for `settleTime`.
    func stop() {
        guard !isStopping else { return }
        isStopping = true
        send(.stop)
        cancelAttempts()
        settle = CallbackTimer(loop) { [unowned self] in
            self.hasSettled = true
            for connection in Array(self.connections.values) { connection.finishSoon() }
        }
        settle?.schedule(after: Self.settleTime)
        tellIfEmpty()
    }

    /// Ends at once.
    func abandon() {
        isStopping = true
        settle?.cancel()
        send(.stop)
        cancelAttempts()
        for connection in Array(connections.values) { connection.abort(for: .draining) }
    }

    private func cancelAttempts() {
        let cancelled = attempts
        attempts = [:]
        for attempt in cancelled.values {
            attempt.cancel()
            send(.openFailed)
        }
    }

    private func tellIfEmpty() {
        if isStopping, machine.isEmpty { emptied() }
    }
}
