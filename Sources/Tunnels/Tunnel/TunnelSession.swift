// One session of a listener: the yamux session over a WebSocket, the connections that it carries, and its retirement.
//
// Retirement: go-away is said, with a ping behind it. Until the server has answered that, and for `settleTime` at least, nothing
// is cut, because streams and requests that the server sent before it heard the go-away are still on their way. Then connections
// that idle are closed, and with the last stream the session.
//
// The original server v0.9 uncounts a tunnel twice if a request picks it between go-away and close. Its other nodes then lose the endpoint.
// With that server, the session closes at its first idle moment, and says go-away earlier only if it stays busy for `idleWait`.

internal import PikoBase
internal import PikoMemory
internal import PikoReactor
internal import PikoTransport
internal import PikoWire

/// A session and its connections.
final class TunnelSession: MuxSessionDelegate, StreamOwner {
    /// How long requests on other connections than the session may be on their way when go-away was said.
    static let settleTime = Duration.milliseconds(500)
    private static let idleWait = Duration.seconds(1)
    /// The session looks for a running transfer after this many bytes, and at most this often.
    private static let searchBytes: UInt64 = 65_536
    private static let searchInterval = Duration.milliseconds(100)

    /// The server's address as text, for X-Forwarded-For.
    let peerHost: String
    let visitorKey: [UInt8]?
    /// Whether every stream begins with who its client is.
    let hasPreambles: Bool
    private let isOriginal: Bool
    private let listener: TunnelListener
    private let loop: Loop
    private var mux: MuxSession?
    private var line: SessionLine?
    private(set) var serviceReport: ServiceReport?
    private var certificates: CertificateWatch?
    private var connections: [ObjectIdentifier: any DrainableConnection] = [:]
    private var settle: CallbackTimer?
    private var lossWatch = LossWatch()
    private var traffic: TrafficWatch?
    private let hasSmallSegments: Bool
    /// Between which addresses it runs.
    let way: NetworkWay?
    var hasLostAddress: Bool { listener.isGone(way) }
    private let socket: Channel
    var activity: TCPActivity? { socket.activity }
    private var nextSearch = Instant(nanoseconds: 0)
    private var isHeard = false
    private var isTimeOver = false
    private var hasSettled = false
    private(set) var isRetired = false
    /// Whether the server owes an answer.
    private(set) var isSilent = false
    /// Whether a stream has come, over the session or beside it.
    private(set) var wasUsed = false
    /// Both are nil if the server states neither.
    private(set) var name: SessionName?
    private(set) var calls: SessionLine?

    /// Starts the session over the connection; its events go to `listener`.
    init(
        _ carrier: WebSocketChannel, _ connection: ServerConnection, keepAlive: Duration, windowBytes: Int, listener: TunnelListener,
        loop: Loop
    ) {
        self.listener = listener
        hasPreambles = connection.upgraded.sendsPreambles
        isOriginal = connection.upgraded.isOriginal
        self.loop = loop
        peerHost = connection.peer?.host ?? ""
        visitorKey = connection.upgraded.visitorKey
        hasSmallSegments = connection.server.tuning.segmentBytesMax != nil
        way = NetworkWay(local: connection.local, peer: connection.peer)
        socket = connection.socket
        super.init()
        connection.socket.outlastAbsence(probingAfter: keepAlive)
        var limits = Self.limits(keepAlive: keepAlive)
        limits.windowBytesMax = windowBytes
        limits.outlastsAbsence = !isOriginal
        limits.growth = listener.memory.windowGrowth
        limits.streamsMax = min(limits.streamsMax, listener.memory.plan.socketsMax)
        mux = MuxSession(loop, carrier: carrier, role: .client, limits: limits, delegate: self)
        mux?.stalls = listener.memory.stalls
        mux?.cutCause = .tunnelLost
        if listener.pool?.isEmpty == false { watchTraffic() }
        if listener.pool != nil { mux?.reportTraffic(after: Self.searchBytes) }
        if let secondsLeft = connection.upgraded.secondsLeft, let keeper = connection.server.keeper {
            let line = SessionLine(mux, connection, secondsLeft: secondsLeft, pool: listener.pool)
            self.line = line
            keeper.sessionBegan(line)
            if listener.service.isReported { serviceReport = ServiceReport(line, service: listener.service) }
        }
        if let number = connection.upgraded.sessionNumber, let node = connection.upgraded.nodeMark {
            name = SessionName(session: number, node: node)
            calls = line ?? SessionLine(mux, connection, secondsLeft: 0, pool: nil)
        }
        if let delay = connection.upgraded.certificateDelay {
            let line = line ?? SessionLine(mux, connection, secondsLeft: 0, pool: nil)
            certificates = CertificateWatch(line, delay: delay, endpoint: listener.endpoint, logger: listener.logger) {
                listener.report(.certificates(missing: $0))
            }
        }
    }

    private static func limits(keepAlive: Duration) -> YamuxLimits {
        var limits = YamuxLimits()
        limits.keepAliveInterval = keepAlive
        limits.announcesPings = true
        limits.silenceMax = keepAlive / 10
        limits.patience = .milliseconds(1500)
        // Streams that we refuse for lack of memory, or that visitors give up, are no abuse by the server.
        limits.churnMax = .max
        // No time of a session may be shorter than the time between two pings.
        limits.openTimeMax = max(limits.openTimeMax, keepAlive)
        limits.halfClosedTimeMax = max(limits.halfClosedTimeMax, keepAlive)
        return limits
    }

    /// A request or a connection came, over the session or beside it.
    func noteUse() {
        wasUsed = true
        mux?.noteUse()
        watchTraffic()
    }

    /// Pings, unless the server was heard just now.
    func ask() { mux?.ask() }

    private func watchTraffic() {
        if traffic == nil, mux != nil {
            traffic = TrafficWatch(loop, sample: { [unowned self] in trafficSample }, found: { [unowned self] in act(on: $0) })
        }
        traffic?.wake()
    }

    private var trafficSample: TrafficWatch.Sample? {
        guard let mux, !isRetired else { return nil }
        if listener.pool?.isEmpty ?? true, mux.streamCount == 0 { return nil }
        let activity = listener.pool?.sampleActivity() ?? []
        return TrafficWatch.Sample(sessionBytes: mux.bytesSent &+ mux.bytesReceived, connections: activity)
    }

    private func act(on finding: TrafficWatch.Finding) {
        switch finding {
        case .steadyTraffic: mux?.noteUse()
        case .loss: ask()
        case .stuckConnection: if !hasSmallSegments { listener.reconnectWithSmallSegments() }
        }
    }

    /// Tells the server whether the service is healthy.
    func tellHealth(_ isHealthy: Bool) { mux?.tellHealth(isHealthy) }

    /// Takes no new streams and ends with the last one.
    func retire() {
        guard !isRetired, let mux else { return }
        isRetired = true
        line?.end()
        certificates = nil
        serviceReport = nil
        if isOriginal { return closeWhenIdle(until: loop.now + Self.idleWait) }
        settle = CallbackTimer(loop) { [unowned self] in
            isTimeOver = true
            settleIfHeard()
        }
        settle?.schedule(after: Self.settleTime)
        mux.goAway(acceptingLate: true)
    }

    private func closeWhenIdle(until deadline: Instant) {
        settle = CallbackTimer(loop) { [unowned self] in
            guard let mux else { return }
            if mux.streamCount == 0 { return mux.close() }
            guard loop.now >= deadline else {
                settle?.schedule(after: .milliseconds(5))
                return
            }
            isTimeOver = true
            mux.goAway(acceptingLate: true)
        }
        settle?.schedule(after: .zero)
    }

    /// Ends at once; streams that run are cut for that cause.
    func close(for cause: FailureCause) {
        mux?.cutCause = cause
        mux?.close()
    }

    /// A connection to be told when the session retires.
    func add(_ connection: any DrainableConnection) {
        connections[ObjectIdentifier(connection)] = connection
    }

    func remove(_ connection: any DrainableConnection) {
        connections[ObjectIdentifier(connection)] = nil
    }

    func exchangeBegan() { exchangeBegan(tookDetour: false) }

    func exchangeBeganAfterDetour() { exchangeBegan(tookDetour: true) }

    private func exchangeBegan(tookDetour: Bool) {
        noteUse()
        guard !isRetired, let pool = listener.pool else { return }
        if lossWatch.exchangeBegan(now: loop.now, state: { mux?.sendState }) { pool.sessionLostPackets() }
        pool.sessionWasUsed(tookDetour: tookDetour, isAlone: lossWatch.running == 1)
    }

    func exchangeEnded() { lossWatch.exchangeEnded() }

    func carried(bodyBytes: UInt64) { listener.pool?.carried(bodyBytes: bodyBytes) }

    func measured(_ stream: StreamExtent) { listener.pool?.measured(stream) }

    func becameRaw() {
        noteUse()
        if !isRetired { listener.streamBecameRaw() }
    }

    private func settleIfHeard() {
        guard isTimeOver, isHeard, !hasSettled else { return }
        hasSettled = true
        mux?.refuseLateStreams()
        for connection in Array(connections.values) { connection.finishSoon() }
        closeIfDone()
    }

    private func closeIfDone() {
        if isRetired, hasSettled, let mux, !mux.isOver, mux.streamCount == 0 { mux.close() }
    }

    // MARK: From the session

    override func session(_ session: MuxSession, accepted channel: YamuxChannel) {
        listener.serve(channel, of: self)
    }

    /// Reports a transfer while it runs, so that the requests beside it get data connections.
    override func sessionCarriedMore(_ session: MuxSession) {
        session.reportTraffic(after: Self.searchBytes)
        guard loop.now >= nextSearch, let pool = listener.pool, pool.level != .heavy else { return }
        nextSearch = loop.now + Self.searchInterval
        for case let connection as HTTPConnection in connections.values {
            let bytes = connection.carriedBytes.received &+ connection.carriedBytes.sent
            if bytes >= DataDemand.bulkBytes { return pool.carried(bodyBytes: bytes) }
        }
    }

    override func sessionWentAway(_ session: MuxSession) {
        listener.sessionWentAway(self)
    }

    override func session(_ session: MuxSession, streamIDsBecame supply: StreamIDSupply) { listener.sessionWentAway(self) }

    /// From a server, the health ping asks for a call.
    override func session(_ session: MuxSession, isHealthy: Bool) { line?.rung() }

    override func sessionFellSilent(_ session: MuxSession) {
        isSilent = true
        listener.sessionFellSilent(self)
    }

    override func sessionWasHeard(_ session: MuxSession) {
        isSilent = false
        listener.sessionWasHeard(self)
    }

    override func sessionOutlastsAbsence(_ session: MuxSession) -> Bool {
        guard session.streamCount > 0, !hasLostAddress else { return false }
        return listener.keepsAbsent(self)
    }

    override func sessionHeardGoAway(_ session: MuxSession) {
        guard isRetired else { return }
        isHeard = true
        settleIfHeard()
    }

    override func sessionIdle(_ session: MuxSession) {
        closeIfDone()
    }

    override func sessionEnded(_ session: MuxSession, error: ChannelError?) {
        settle?.cancel()
        settle = nil
        mux = nil
        calls = nil
        traffic.take()?.cancel()
        line?.end()
        certificates = nil
        serviceReport = nil
        connections = [:]
        listener.sessionEnded(self, error: error, failure: session.failure)
    }
}
