// The agent's HTTP/2 connections to one service, and whether the service speaks HTTP/2 at all.
//
// A service may end a whole connection because of one request, as nginx does for a long cookie. So only ordinary requests that need
// HTTP/2 share a connection. Any other has a connection to itself while it runs, as it would with HTTP/1.1.
//
// No request is sent before the service's settings have arrived, so that it can still go over HTTP/1.1 if they never do.

internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoReactor
internal import PikoTransport
internal import PikoTunnels
internal import PikoWire

/// Gives out streams to one service.
final class HTTP2Pool {
    enum Outcome {
        case stream(HTTP2Channel)
        /// The service speaks HTTP/1.1 only. The first to hear it gets the connection, if that is still usable.
        case http1(Channel?)
        case failed(DialError)
    }

    /// Connects to the service, and offers HTTP/2 in a TLS handshake.
    typealias Connect = (@escaping (Result<Channel, DialError>) -> Void) -> Void

    private static let sharedHeadBytesMax: Int = 4_096

    private let loop: Loop
    private let timeout: Duration
    private let idleTimeout: Duration
    /// Most services never speak HTTP/2.
    private lazy var context: HTTPContext = {
        var times: HTTPSettings = HTTPSettings()
        times.headTimeout = timeout
        times.idleTimeout = idleTimeout
        times.writeTimeout = .zero
        return HTTPContext(loop, settings: times)
    }()
    private let idleMax: Int
    private var limits: HTTP2Limits = HTTP2Limits()
    private let version: HTTPVersionChoice
    private let moves: MoveWatch?
    private let connect: Connect
    private var connections: [Connection] = []
    private var attempts: [Attempt] = []
    private var isClosed: Bool = false
    /// When the service last turned HTTP/2 down.
    private var refusedAt: Instant?

    init(_ loop: Loop, _ settings: HTTPServiceSettings, memory: MemoryPlan, moves: MoveWatch?, connect: @escaping Connect) {
        self.loop = loop
        timeout = settings.timeout
        idleTimeout = settings.idleTimeout
        limits.headerListBytesMax = settings.responseHeadLimits.bytesMax
        limits.savesMemory = memory.isSmall
        version = settings.version
        idleMax = settings.idleMax
        self.moves = moves
        self.connect = connect
    }

    /// Whether a request should try HTTP/2. `mayNegotiate`: it needs a TLS handshake anyway, which can ask the service.
    func suits(isUpgrade: Bool, isGRPC: Bool, mayNegotiate: Bool) -> Bool {
        guard version != .one, !isUpgrade else { return false }
        if version == .two { return true }
        guard isGRPC || mayNegotiate else { return false }
        return refusedAt.map { context.loop.now - $0 >= .seconds(isGRPC ? 1 : 60) } ?? true
    }

    /// Whether a request may run beside others on one connection.
    func mayShare(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        guard version == .two || head.isGRPC, bytes.count <= Self.sharedHeadBytesMax else { return false }
        for index in bytes.indices where bytes[index] >= 0x80 { return false }
        return true
    }

    /// Finds a stream for a request. `completion` runs once, now or later, unless the owner cancels.
    func open(for owner: AnyObject, isShared: Bool, _ completion: @escaping (Outcome) -> Void) {
        for connection in connections where connection.isShared == isShared {
            if let stream = connection.open() { return completion(.stream(stream)) }
        }
        let running: Attempt? = isShared ? attempts.first(where: \.isShared) : nil
        let attempt: Attempt = running ?? Attempt(isShared: isShared)
        attempt.waiting.append((ObjectIdentifier(owner), completion))
        guard running == nil else { return }
        attempts.append(attempt)
        start(attempt)
    }

    func cancel(for owner: AnyObject) { for attempt in attempts { attempt.waiting.removeAll { $0.owner == ObjectIdentifier(owner) } } }

    /// Ends connections to addresses that the service's name has left, once their streams have ended.
    func leaveOldAddresses() {
        for connection in connections { if let address = connection.address, moves?.hasLeft(address) == true { connection.goAway() } }
    }

    /// Keeps no connection beyond its streams from now on.
    func close() {
        isClosed = true
        for connection in connections { connection.goAway() }
    }

    private func start(_ attempt: Attempt) {
        connect { [self] result in
            switch result {
            case .failure(let error): finish(attempt, .failed(error))
            case .success(let channel):
                guard let secure = channel as? TLSChannel, !secure.agreedOnHTTP2 else { return Connection(self, channel, attempt).start() }
                refusedAt = context.loop.now
                fallBack(attempt, channel)
            }
        }
    }

    private func ready(_ connection: Connection, _ attempt: Attempt) {
        connections.append(connection)
        while !attempt.waiting.isEmpty, let stream = connection.open() { attempt.waiting.removeFirst().completion(.stream(stream)) }
        if isClosed || connection.isIdle { connection.goAway() }
        if !attempt.waiting.isEmpty, !connection.isIdle { return start(attempt) }
        finish(attempt, .failed(.refused("the service allows no HTTP/2 streams")))
    }

    private func fallBack(_ attempt: Attempt, _ channel: Channel?) {
        if version == .auto, !attempt.waiting.isEmpty {
            attempt.waiting.removeFirst().completion(.http1(channel))
        } else {
            channel?.close()
        }
        let error: DialError = .refused("the service does not speak HTTP/2; use http_version auto and an http address")
        finish(attempt, version == .auto ? .http1(nil) : .failed(error))
    }

    /// Gives `outcome` to the requests that still wait.
    private func finish(_ attempt: Attempt, _ outcome: Outcome) {
        attempts.removeAll { $0 === attempt }
        for (_, completion) in attempt.waiting { completion(outcome) }
    }

    /// A connection that is being made, and the requests that wait for it.
    private final class Attempt {
        let isShared: Bool
        var waiting: [(owner: ObjectIdentifier, completion: (Outcome) -> Void)] = []

        init(isShared: Bool) { self.isShared = isShared }
    }

    private final class Connection: HTTP2Connection {
        let address: IPAddress?
        let isShared: Bool
        private let pool: HTTP2Pool
        /// Nil once the service's settings have arrived.
        private var attempt: Attempt?
        private var isLate: Bool = false

        init(_ pool: HTTP2Pool, _ channel: Channel, _ attempt: Attempt) {
            self.pool = pool
            self.attempt = attempt
            isShared = attempt.isShared
            address = channel.peer?.ip
            var limits: HTTP2Limits = pool.limits
            if !isShared { limits.streamsMax = 1 }
            super.init(pool.context, over: channel, role: .client, limits: limits)
            pool.moves?.connectionOpened()
        }

        override func becameReady() { if let attempt = attempt.take() { pool.ready(self, attempt) } }

        override func becameIdle() {
            if pool.connections.count > pool.idleMax, pool.connections.count(where: \.isIdle) > pool.idleMax { goAway() }
        }

        override func http1Required() { pool.refusedAt = pool.context.loop.now }

        override func faulted(_ fault: HTTP2Fault) {
            isLate = fault.limit == .time
            if attempt != nil, !isLate { http1Required() }
        }

        override func ended() {
            pool.moves?.connectionEnded()
            pool.connections.removeAll { $0 === self }
            guard let attempt = attempt.take() else { return }
            if isLate { pool.finish(attempt, .failed(.timedOut)) } else { pool.fallBack(attempt, nil) }
        }
    }
}
