// The agent's HTTP/2 connections to one service, and whether the service speaks HTTP/2 at all.
//
// Requests share a connection until it is full. None is sent before the service's settings have arrived, so that it can still go
// over HTTP/1.1 if they never do.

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

    private let context: HTTPContext
    private var limits: HTTP2Limits = HTTP2Limits()
    private let version: HTTPVersionChoice
    private let moves: MoveWatch?
    private let connect: Connect
    private var connections: [Connection] = []
    /// Requests that wait for the connection that is being made.
    private var waiting: [(owner: ObjectIdentifier, completion: (Outcome) -> Void)] = []
    private var isConnecting: Bool = false
    private var isClosed: Bool = false
    /// When the service last turned HTTP/2 down.
    private var refusedAt: Instant?

    init(_ loop: Loop, _ settings: HTTPServiceSettings, moves: MoveWatch?, connect: @escaping Connect) {
        var times: HTTPSettings = HTTPSettings()
        times.headTimeout = settings.timeout
        times.idleTimeout = settings.idleMax == 0 ? .nanoseconds(1) : settings.idleTimeout
        times.writeTimeout = .zero
        context = HTTPContext(loop, settings: times)
        limits.headerListBytesMax = settings.responseHeadLimits.bytesMax
        version = settings.version
        self.moves = moves
        self.connect = connect
    }

    /// Whether a request should try HTTP/2. `mayNegotiate`: it needs a TLS handshake anyway, which can ask the service.
    func suits(_ head: borrowing Head, mayNegotiate: Bool) -> Bool {
        guard version != .one, !head.upgradePresent else { return false }
        if version == .two { return true }
        guard head.isGRPC || mayNegotiate else { return false }
        return refusedAt.map { context.loop.now - $0 >= .seconds(head.isGRPC ? 1 : 60) } ?? true
    }

    /// Finds a stream for a request. `completion` runs once, now or later, unless the owner cancels.
    func open(for owner: AnyObject, _ completion: @escaping (Outcome) -> Void) {
        if let stream = openStream() { return completion(.stream(stream)) }
        waiting.append((ObjectIdentifier(owner), completion))
        startConnecting()
    }

    func cancel(for owner: AnyObject) { waiting.removeAll { $0.owner == ObjectIdentifier(owner) } }

    /// Ends connections to addresses that the service's name has left, once their streams have ended.
    func leaveOldAddresses() {
        for connection in connections { if let address = connection.address, moves?.hasLeft(address) == true { connection.goAway() } }
    }

    /// Keeps no connection beyond its streams from now on.
    func close() {
        isClosed = true
        for connection in connections { connection.goAway() }
    }

    private func openStream() -> HTTP2Channel? {
        for connection in connections { if let stream = connection.open() { return stream } }
        return nil
    }

    private func startConnecting() {
        guard !isConnecting, !waiting.isEmpty else { return }
        isConnecting = true
        connect { [self] result in
            switch result {
            case .failure(let error): finish(.failed(error))
            case .success(let channel):
                guard let secure = channel as? TLSChannel, !secure.agreedOnHTTP2 else { return Connection(self, channel).start() }
                refusedAt = context.loop.now
                fallBack(channel)
            }
        }
    }

    private func ready(_ connection: Connection) {
        connections.append(connection)
        let count: Int = waiting.count
        while !waiting.isEmpty, let stream = openStream() { waiting.removeFirst().completion(.stream(stream)) }
        if count > 0, waiting.count == count {
            connection.goAway()
            return finish(.failed(.refused("the service allows no HTTP/2 streams")))
        }
        isConnecting = false
        if isClosed { connection.goAway() }
        startConnecting()
    }

    private func fallBack(_ channel: Channel?) {
        if version == .auto, !waiting.isEmpty { waiting.removeFirst().completion(.http1(channel)) } else { channel?.close() }
        finish(
            version == .auto
                ? .http1(nil) : .failed(.refused("the service does not speak HTTP/2; use http_version auto and an http address")))
    }

    private func finish(_ outcome: Outcome) {
        let completions: [(Outcome) -> Void] = waiting.map(\.completion)
        waiting = []
        isConnecting = false
        for completion in completions { completion(outcome) }
    }

    private final class Connection: HTTP2Connection {
        let address: IPAddress?
        private let pool: HTTP2Pool
        private var isReady: Bool = false
        private var isLate: Bool = false

        init(_ pool: HTTP2Pool, _ channel: Channel) {
            self.pool = pool
            address = channel.peer?.ip
            super.init(pool.context, over: channel, role: .client, limits: pool.limits)
            pool.moves?.connectionOpened()
        }

        override func becameReady() {
            isReady = true
            pool.ready(self)
        }

        override func http1Required() { pool.refusedAt = pool.context.loop.now }

        override func faulted(_ fault: HTTP2Fault) {
            isLate = fault.limit == .time
            if !isReady, !isLate { http1Required() }
        }

        override func ended() {
            pool.moves?.connectionEnded()
            pool.connections.removeAll { $0 === self }
            guard !isReady else { return }
            if isLate { pool.finish(.failed(.timedOut)) } else { pool.fallBack(nil) }
        }
    }
}
