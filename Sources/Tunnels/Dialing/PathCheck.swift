// Finds out whether unframed connections work on the path to a server. See "Checking the path" in docs/dev/protocol-direct.md.

internal import PikoBase
internal import PikoMemory
internal import PikoReactor
internal import PikoTransport
internal import PikoWire

/// What a probe tests.
enum PathTest {
    /// TCP streams need the path to carry a half-close.
    case halfClose
    /// Other listeners only need it to carry bytes that are no WebSocket frames.
    case echo
}

/// What a probe found.
enum PathVerdict {
    case clear
    /// Either the server knows no probes, or a proxy such as Envoy accepts only WebSocket upgrades.
    case refused
    case httpProxy
    case noHalfClose
    case noEcho

    /// The verdict after a probe got no 101. Nil if the failure says nothing about the path.
    init?(refusal: ConnectError) {
        guard let status = refusal.status else { return nil }
        let mayPassLater = [408, 429, 500, 502, 503, 504].contains(status)
        // The original Piko takes the probe for a client of an endpoint without agents.
        guard !mayPassLater || refusal.description.hasSuffix("no available upstreams") else { return nil }
        self = .refused
    }

    /// Why the direct transport must not be used, or nil if it works.
    var obstacle: String? {
        switch self {
        case .clear: nil
        case .refused: "the server, or a proxy in front of it, refused the probe for the direct transport"
        case .httpProxy: "an HTTP proxy or load balancer is in front of the server"
        case .noHalfClose: "a proxy or load balancer on the path drops half-closed connections"
        case .noEcho: "a proxy or firewall on the path carries only WebSockets"
        }
    }
}

/// One connector's probes of one kind, and their latest verdict.
final class PathCheck: ChannelDelegate {
    /// A verdict that is older is still used, while a new probe runs.
    private static let verdictLife: Duration = .seconds(600)
    private static let upgradeTimeMax: Duration = .seconds(10)
    /// How long the server's reply may take.
    private static let replyTimeMax: Duration = .seconds(5)
    /// Like a stream's preamble, it is no valid WebSocket frame.
    private static let echoText = Array("PIKO echo".utf8)

    private(set) var verdict: PathVerdict?
    /// Why the last probe brought no verdict.
    private(set) var failure: ConnectError?
    private unowned let connector: ServerConnector
    private let test: PathTest
    private var echoed: [UInt8] = []
    private var judgedAt: Instant?
    private var attempt: ConnectAttempt?
    private var channel: Channel?
    private var timer: CallbackTimer?
    private var waiting: [ObjectIdentifier: () -> Void] = [:]

    init(_ connector: ServerConnector, test: PathTest) {
        self.test = test
        self.connector = connector
        super.init()
    }

    /// Starts a probe that resembles `target`, unless one is running or the verdict is recent.
    func refresh(for target: ConnectTarget) {
        if attempt != nil || channel != nil { return }
        if let judgedAt, connector.loop.now - judgedAt < Self.verdictLife { return }
        // A balancer may route by the path. The endpoint's name is left out, because the original Piko would connect to its service.
        let folder: String = String(target.path.reversed().drop { $0 != "/" }.reversed())
        var probe: ConnectTarget = ConnectTarget(folder + "_probe")
        probe.raw = test == .echo ? Direct.echoProtocol : Direct.probeProtocol
        probe.addresses = target.addresses
        probe.offersWebSocket = false
        probe.showsToken = target.showsToken
        probe.hasDigest = true
        probe.isProbe = true
        probe.timeMax = Self.upgradeTimeMax
        attempt = connector.connect(probe) { [self] result in upgraded(result) }
    }

    /// The next connection probes again if the last probe found an obstacle.
    func recheckObstacle() { if verdict != .clear { judgedAt = nil } }

    /// Calls `done` when the running probe ends.
    func wait(_ waiter: AnyObject, done: @escaping () -> Void) { waiting[ObjectIdentifier(waiter)] = done }

    /// With `endsProbe`, the probe ends if nobody else waits for it.
    func stopWaiting(_ waiter: AnyObject, endsProbe: Bool) {
        if waiting.removeValue(forKey: ObjectIdentifier(waiter)) != nil, waiting.isEmpty, endsProbe { cancel() }
    }

    func cancel() {
        attempt?.cancel()
        attempt = nil
        timer = nil
        channel?.close()
        channel = nil
    }

    private func upgraded(_ result: Result<ServerConnection, ConnectError>) {
        attempt = nil
        switch result {
        case .failure(let error):
            failure = error
            finish(PathVerdict(refusal: error))
        case .success(let connection):
            channel = connection.socket
            if connection.upgraded.wasRewritten { return finish(.httpProxy) }
            // The timer keeps the connector alive until the probe ends.
            timer = CallbackTimer(connector.loop) { [self, connector] in withExtendedLifetime(connector) { finish(noReply) } }
            timer?.schedule(after: Self.replyTimeMax)
            connection.socket.delegate = self
            connection.socket.resumeReading()
            guard test == .echo else { return connection.socket.finish() }
            echoed = []
            let text = Self.echoText
            connection.socket.write(text.span)
        }
    }

    private var noReply: PathVerdict { test == .echo ? .noEcho : .noHalfClose }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        guard channel === self.channel else { return }
        guard test == .echo else { return finish(.clear) }
        echoed += [UInt8](copying: bytes.span)
        // A proxy may answer with a WebSocket's Close frame.
        guard Self.echoText.starts(with: echoed) else { return finish(.noEcho) }
        if echoed.count == Self.echoText.count { finish(.clear) }
    }

    override func channelEnded(_ channel: Channel) {
        if channel === self.channel { finish(noReply) }
    }

    override func channelFailed(_ channel: Channel, error: ChannelError) { channelEnded(channel) }

    private func finish(_ found: PathVerdict?) {
        let owner: ServerConnector = connector
        cancel()
        if let found {
            let isNews: Bool = found != verdict
            verdict = found
            judgedAt = owner.loop.now
            if isNews, let obstacle = found.obstacle { owner.foundObstacle(test, obstacle) }
        }
        // A waiter may cancel other waiters.
        for key in Array(waiting.keys) { waiting.removeValue(forKey: key)?() }
    }
}
