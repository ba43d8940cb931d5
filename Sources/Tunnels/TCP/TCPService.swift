// A TCP listener's service: every stream of the tunnel is joined to a connection of its own to the one configured address.
// Half-close, resets and back-pressure go through both ways (`Relay`). When the service can't be reached the stream is
// reset, so that the client does not take it for an empty answer.

internal import PikoBase
internal import PikoMemory
package import PikoReactor
package import PikoTelemetry
internal import PikoTransport
package import PikoWire

/// How a TCP listener reaches its service.
package struct TCPServiceSettings {
    /// To connect.
    package var timeout: Duration = .seconds(10)
    /// The header that the service gets in front of a connection's bytes; nil: none.
    package var proxyProtocol: ProxyVersion?
    package var isZeroCopy = false
    package var accessLog = AccessLogSettings()

    package init() {}
}

/// Serves the streams of a TCP listener.
package final class TCPService: TunnelService {
    fileprivate let endpoint: String
    fileprivate let loop: Loop
    fileprivate let dialer: Dialer
    fileprivate private(set) var settings: TCPServiceSettings
    fileprivate let logger: Logger

    package init(endpoint: String, loop: Loop, dialer: Dialer, settings: TCPServiceSettings, logger: Logger) {
        self.endpoint = endpoint
        self.loop = loop
        self.dialer = dialer
        self.settings = settings
        self.logger = logger
    }

    package override var needsClients: Bool { true }
    package override var saysUnreached: Bool { true }
    override var isZeroCopy: Bool { settings.isZeroCopy }

    package override func change(_ accessLog: AccessLogSettings) { settings.accessLog = accessLog }

    package override func serve(_ stream: consuming IncomingStream) {
        TCPConnection(self, stream).start()
    }
}

/// A stream of the tunnel whose connection to the service is being made. Nothing is read from it until then.
private final class TCPConnection: ChannelDelegate, DrainableConnection {
    /// How often a stream is measured while it is short.
    private static let measureInterval = Duration.milliseconds(200)

    private let service: TCPService
    private var channel: Channel
    private let owner: any StreamOwner
    private let client: SocketAddress?
    private let asks: Bool
    private let leavesTLS: Bool
    /// The connection to the service, while the channel leaves TLS.
    private var waitingService: Stream?
    private var early: [UInt8]
    /// How many bytes the service got before the relay began.
    private var earlyCount: UInt64 = 0
    private let started: Instant
    private var dial: Dial?
    private var relay: Relay?
    private var measureTimer: CallbackTimer?
    /// The client finished before the service was reached.
    private var hasEnded = false

    init(_ service: TCPService, _ stream: consuming IncomingStream) {
        self.service = service
        channel = stream.channel
        owner = stream.owner
        client = stream.client
        asks = stream.asks
        leavesTLS = stream.leavesTLS
        early = [UInt8](copying: stream.early.span)
        started = service.loop.now
    }

    /// Bytes without an end in sight: it ends when its client or the service does.
    func finishSoon() {}

    func start() {
        owner.add(self)
        owner.exchangeBegan()
        owner.becameRaw()
        measureTimer = CallbackTimer(service.loop) { [unowned self] in measure() }
        measureTimer?.schedule(after: Self.measureInterval)
        channel.delegate = self
        channel.resetIfDropped()
        channel.pauseReading()
        dial = service.dialer.dial(timeout: service.settings.timeout) { [self] result in
            dial = nil
            switch result {
            case .success(let stream):
                service.note(isUnreachable: false)
                reached(stream)
            case .failure(let error):
                service.noteFailedClient(at: service.loop.now)
                unreachable(error)
            }
        }
    }

    private func reached(_ stream: Stream) {
        if asks { say(DirectPreamble.reached) }
        guard leavesTLS, let secure = channel as? TLSChannel else { return join(stream) }
        waitingService = stream
        stream.resetIfDropped()
        stream.delegate = self
        secure.leave { [self] remainder in
            waitingService = nil
            channel = remainder.stream
            early += remainder.early
            hasEnded = remainder.hasEnded
            owner.leftTLS(for: remainder.stream)
            join(stream)
        }
    }

    private func join(_ stream: Stream) {
        stream.setNoDelay()
        stream.limitUnsent()
        stream.setKeepAlive(idle: .seconds(30), interval: .seconds(30), count: 3, userTimeout: .zero)
        log("connection opened")
        if let version = service.settings.proxyProtocol { writeHeader(version, to: stream) }
        let waiting = early
        early = []
        earlyCount = UInt64(waiting.count)
        stream.write(waiting.span)
        let relay = Relay(channel, stream) { [self] outcome in
            var outcome = outcome
            outcome.leftBytes &+= earlyCount
            log("connection closed", outcome: outcome)
            end()
        }
        self.relay = relay
        relay.start()
        if hasEnded { relay.channelEnded(channel) }
    }

    private var extent: StreamExtent {
        let (received, sent) = relay?.carriedBytes ?? (0, 0)
        return StreamExtent(bytes: earlyCount &+ received &+ sent, age: service.loop.now - started)
    }

    /// Reports a long or large stream while it runs, so that the next one finds a data connection.
    private func measure() {
        if extent.isShort { measureTimer?.schedule(after: Self.measureInterval) } else { owner.measured(extent) }
    }

    private func end() {
        measureTimer = nil
        owner.measured(extent)
        relay = nil
        owner.remove(self)
    }

    /// Tells the service who the client is. It connected to the server, which does not say where: so the service's own address stands
    /// for that, or this machine's where the service has a Unix socket.
    private func writeHeader(_ version: ProxyVersion, to stream: Stream) {
        var header = ProxyHeader()
        if let client, let own = stream.peer ?? SocketAddress(address: client.isIPv4 ? "127.0.0.1" : "::1", port: 0) {
            header = ProxyHeader(source: ProxyEnd(client.ip, client.port), destination: ProxyEnd(own.ip, own.port))
        }
        var bytes = ByteBuffer()
        header.write(version, into: &bytes)
        stream.write(bytes.span)
    }

    private func unreachable(_ error: DialError) {
        service.logger.warn(.proxyTCP, "service unreachable") {
            $0.field("endpoint-id", service.endpoint)
            $0.field("addr", service.dialer.target)
            $0.field("err", error.description)
            if let hint = ContainerAdvice.hint(for: service.dialer.target) { $0.field("hint", hint) }
        }
        if asks {
            say(DirectPreamble.unreached)
            channel.close()
        } else {
            channel.abort()
        }
        end()
    }

    /// Answers the server's question.
    private func say(_ word: UInt8) {
        let bytes: InlineArray<1, UInt8> = [word]
        channel.write(bytes.span)
    }

    private func log(_ text: StaticString, outcome: RelayOutcome? = nil) {
        let settings = service.settings.accessLog
        if settings.isDisabled { return }
        service.logger.log(settings.level, .proxyTCPAccess, text) {
            $0.field("endpoint-id", service.endpoint)
            if let client { $0.field("client_addr", client.description) }
            if service.isZeroCopy { $0.field("zero_copy", channel is Stream) }
            guard let outcome else { return }
            $0.field("duration", service.loop.now - started)
            $0.field("bytes_in", outcome.leftBytes)
            $0.field("bytes_out", outcome.rightBytes)
            $0.field("outcome", outcome.endedBy.name)
            if let cause = outcome.cause { $0.field("cause", cause.name) }
        }
    }

    /// The stream was reset before the service answered.
    override func channelFailed(_ channel: Channel, error: ChannelError) {
        waitingService.take()?.abort()
        self.channel.abort()
        dial?.cancel()
        dial = nil
        end()
    }

    /// Bytes that were on their way when reading stopped.
    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        early += [UInt8](copying: bytes.span)
    }

    override func channelEnded(_ channel: Channel) { hasEnded = true }
}
