// The steps of a connection one by one, each waited for: what the agent does in one go when it runs (`ServerConnector`), taken apart so
// that each can be told of and timed.

internal import PikoBase
internal import PikoCrypto
internal import PikoMemory
internal import PikoReactor
internal import PikoTransport
internal import PikoTunnels
internal import PikoWire

/// Does single steps.
struct Probe {
    let context: ProgramContext
    /// The longest that one step may take.
    let limit: Duration

    /// Runs the loop until `isDone`, or until the time is over.
    func wait(_ limit: Duration, _ isDone: () -> Bool) {
        let deadline = SystemClock.now + limit
        while !isDone(), SystemClock.now < deadline { context.loop.runTurn(until: deadline) }
    }

    // MARK: Names and addresses

    /// The addresses of a host, as the agent finds them.
    func resolve(_ host: String, _ port: UInt16) -> Result<[SocketAddress], DialError> {
        if host == "localhost" { return .success(["127.0.0.1", "::1"].compactMap { SocketAddress(address: $0, port: port) }) }
        var answer: Result<[SocketAddress], ResolveError>?
        let resolution = context.resolver.resolve(host: host, port: port) { answer = $0 }
        wait(limit) { answer != nil }
        switch answer {
        case .success(let found): return .success(DialMachine.order(found, family: \.isIPv4))
        case .failure(let error): return .failure(.unresolved("lookup \(host): \(error)"))
        case nil:
            resolution.cancel()
            return .failure(.unresolved("lookup \(host): timed out"))
        }
    }

    /// What became of one address.
    struct Attempt {
        let address: Destination
        /// nil: connected.
        let failure: DialError?
        let time: Duration
    }

    /// Tries all addresses at once, and returns what became of each, and the first of them that connected.
    func connect(_ addresses: [Destination]) -> ([Attempt], Stream?) {
        let started = SystemClock.now
        let sockets = addresses.map { ProbeSocket(context.loop, $0) }
        wait(min(limit, .seconds(5))) { sockets.allSatisfy { $0.time != nil } || sockets.contains { $0.stream != nil } }
        // The others may be a moment behind.
        wait(.seconds(1)) { sockets.allSatisfy { $0.time != nil } }
        let attempts = sockets.map { socket in
            Attempt(
                address: socket.address, failure: socket.time == nil ? .timedOut : socket.failure.map { .failed($0) },
                time: socket.time ?? SystemClock.now - started)
        }
        let first = sockets.first { $0.stream != nil }
        for socket in sockets where socket !== first { socket.close() }
        return (attempts, first?.take())
    }

    /// Sends an empty datagram. Returns whether the address has refused it within half a second.
    func refusesDatagram(_ address: SocketAddress) -> Bool {
        guard let group = try? DatagramGroup(), let socket = try? group.connect(to: address, tag: 0) else { return true }
        let batch = DatagramBatch()
        batch.send(Span(), on: socket.raw)
        guard batch.flush() == 0 else { return true }
        wait(.milliseconds(500)) { false }
        return batch.receive(from: socket.raw) == nil
    }

    // MARK: Above TCP

    /// The tunnel through a proxy: what came with its answer.
    func tunnel(_ tunnel: ProxyTunnel, over stream: Stream) -> Result<[UInt8], DialError> {
        var answer: Result<[UInt8], ConnectFailure>?
        let client = ConnectClient(context.loop, over: stream, request: tunnel.request, timeout: limit) { answer = $0 }
        wait(limit + .seconds(1)) { answer != nil }
        client.cancel()
        switch answer {
        case .success(let early): return .success(early)
        case .failure(let failure): return .failure(tunnel.error(failure))
        case nil: return .failure(.timedOut)
        }
    }

    /// What a TLS handshake came to.
    struct Secured {
        var channel: TLSChannel?
        var failure = ""
        var version = ""
        var cipher = ""
        var chain: [CertificateFacts] = []
    }

    func secure(_ stream: Stream, _ target: TLSTarget) -> Secured {
        var result = Secured()
        var isOver = false
        let start = TLSStart(target.engine, over: stream, context: target.context, name: target.name, limit: limit) { channel, failure in
            result.channel = channel
            result.failure = failure
            isOver = true
        }
        start.offersHTTP2 = target.offersHTTP2
        start.inspect = { session in
            result.version = session.version
            result.cipher = session.cipher
            result.chain = session.presented
        }
        wait(limit + .seconds(1)) { isOver }
        start.cancel()
        if !isOver { result.failure = "the TLS handshake took too long" }
        return result
    }

    /// What the server said to an upgrade.
    struct Answer {
        let result: Result<Upgraded, UpgradeFailure>
        /// The server's time, if it says so.
        let date: Int64?
        let preview: Upgraded?
    }

    func upgrade(_ channel: Channel, early: [UInt8], _ request: UpgradeRequest) -> Answer {
        var result: Result<Upgraded, UpgradeFailure>?
        let client = UpgradeClient(
            context.loop, over: channel, isConnected: true, early: early, request: request, timeout: limit
        ) { result = $0 }
        wait(limit + .seconds(1)) { result != nil }
        return Answer(result: result ?? .failure(.timeout), date: client.answerDate.flatMap(HTTPDate.seconds), preview: client.preview)
    }

    /// Sends a few bytes on an upgraded connection, and closes it. Returns whether they came back; nil if nothing happened in time.
    func echoes(_ channel: Channel) -> Bool? {
        let echo = Echo()
        channel.delegate = echo
        channel.resumeReading()
        let frame = echo.sent
        channel.write(frame.span)
        wait(min(limit, .seconds(5))) { echo.isWhole != nil }
        close(channel)
        return echo.isWhole
    }

    /// The status of `HEAD` at the path: nil and why there is none.
    func head(_ channel: Channel, host: String, path: String) -> (status: Int?, failure: String) {
        let client = HTTPClient(context.loop, deadline: SystemClock.now + limit)
        let request = ClientRequest(.head, path, host: host, fields: ["User-Agent: piko-diagnose"])
        client.isEnough = { _ in true }
        defer { close(channel) }
        do {
            return (try client.wait(for: request, over: channel).status, "")
        } catch {
            if case .timedOut = error { return (nil, "no answer to HEAD \(path) in time: timed out") }
            return (nil, error.description)
        }
    }

    /// Whether the peer answers the preface of HTTP/2 with its settings. Closes the channel.
    func speaksHTTP2(_ channel: Channel) -> Bool {
        let connection = HTTP2Greeting(HTTPContext(context.loop, settings: HTTPSettings()), over: channel, role: .client, limits: HTTP2Limits())
        connection.start()
        wait(limit) { connection.isAnswered || connection.isOver }
        connection.close()
        settle()
        return connection.isAnswered
    }

    func close(_ channel: Channel) {
        channel.delegate = nil
        channel.close()
        settle()
    }

    /// Lets connections end in good order.
    private func settle() {
        let deadline = SystemClock.now + .seconds(1)
        while context.loop.counters.handlesLingering > 0 || context.secure.counters.closing > 0, SystemClock.now < deadline {
            context.loop.runTurn(until: min(deadline, SystemClock.now + .milliseconds(10)))
        }
    }
}

/// An HTTP/2 connection that carries no request.
private final class HTTP2Greeting: HTTP2Connection {
    private(set) var isAnswered = false

    override func becameReady() { isAnswered = true }
}

/// One address that is tried.
private final class ProbeSocket: ChannelDelegate {
    let address: Destination
    private let started = SystemClock.now
    private var attempt: Stream?
    /// Once it is connected.
    private(set) var stream: Stream?
    private(set) var failure: SystemError?
    /// Once it is known what became of it.
    private(set) var time: Duration?

    init(_ loop: Loop, _ address: Destination) {
        self.address = address
        super.init()
        do throws(SystemError) {
            let stream = try address.open(loop)
            attempt = stream
            stream.delegate = self
        } catch {
            failure = error
            time = .zero
        }
    }

    override func streamConnected(_ stream: Stream) {
        time = SystemClock.now - started
        self.stream = stream
    }

    override func channelFailed(_ channel: Channel, error: ChannelError) {
        if time == nil { time = SystemClock.now - started }
        if case .system(let code) = error {
            failure = SystemError(code: code, call: "connect")
        } else {
            failure = SystemError(code: 104, call: "connect")
        }
        attempt = nil
        stream = nil
    }

    /// The connection, which has no delegate from now on.
    func take() -> Stream? {
        let taken = stream
        taken?.delegate = nil
        attempt = nil
        stream = nil
        return taken
    }

    func close() {
        attempt?.delegate = nil
        attempt?.closeNow()
        attempt = nil
        stream = nil
    }
}

/// Reads the server's echo.
private final class Echo: ChannelDelegate {
    /// A WebSocket frame, because a session needs no more of the path.
    let sent: [UInt8] = [0x82, 0x84, 0, 0, 0, 0] + "PIKO".utf8
    private var received: [UInt8] = []
    private(set) var isWhole: Bool?

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        guard isWhole == nil else { return }
        received += [UInt8](copying: bytes.span)
        if received.count >= sent.count || !sent.starts(with: received) { isWhole = received == sent }
    }

    override func channelEnded(_ channel: Channel) { isWhole = isWhole ?? false }

    override func channelFailed(_ channel: Channel, error: ChannelError) { channelEnded(channel) }
}
