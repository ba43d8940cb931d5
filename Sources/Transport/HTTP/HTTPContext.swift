// What all HTTP connections of one port share: the loop, the settings, a scratch buffer.

internal import PikoBase
internal import PikoMemory
public import PikoReactor
public import PikoWire

/// Limits and behaviour of HTTP connections, fixed for the life of a configuration. A duration of zero means no limit.
public struct HTTPSettings: Sendable {
    /// Sizes of request heads.
    public var headLimits = HeadLimits()
    /// Sizes of response heads. A worker's services are agents, siblings and other nodes.
    public var responseHeadLimits = HeadLimits()
    /// From the first byte of a request's head to its last; for the first request also from the connection's start.
    public var headTimeout: Duration = .seconds(10)
    /// Between two requests of a connection.
    public var idleTimeout: Duration = .seconds(300)
    /// From the request's last progress to the response's head.
    public var responseTimeout: Duration = .seconds(120)
    /// The client's error when that time is over.
    public var timeoutError = HTTPError.serverTimeout
    /// How long a request may wait for an upstream, or for one that is known to be dead.
    public var routingTimeout: Duration = .seconds(30)
    /// What browsers get in place of a JSON error; nil: JSON.
    public var errorPage: ErrorPage?
    /// The longest a request's body may stand still while we wait for it.
    public var readTimeout: Duration = .seconds(60)
    /// The bytes a second that a request's body has to bring, counted over stretches of `readTimeout`; zero: one byte in each will do.
    public var bodyRateMin = 0
    /// The longest that a client may take nothing of what waits for it.
    public var writeTimeout: Duration = .seconds(60)
    /// Whether a client that has closed its sending side is served for as long as its response takes.
    public var allowsHalfClose = true
    /// Whether a gRPC call from an HTTP/2 client, a sibling or a node has its own deadline in place of the time limits above.
    public var carriesGRPC = false
    /// The most of a request's body that is read and dropped to keep a connection after an early answer.
    public var drainBytesMax = 262_144
    /// The most that is kept of what comes behind a head that is not yet served (body, pipelined requests).
    public var pipelineBytesMax = 65_536
    /// Attempts for one request, the first one included.
    public var attemptsMax = 3
    /// Whether forwarded requests say `x-piko-forward: true` (the server does, the agent leaves what it got).
    public var marksForwarded = true
    /// Whether `Max-Forwards` is counted down (the server does, for the agent too).
    public var countsForwards = true
    /// Whether the next hop is told that its connection serves one client (`ConnectionLogin`).
    public var announcesDedication = true
    /// Whether `x-piko-authorization` and `x-piko-endpoint` go on to the service.
    public var keepsAuthorization = false
    public var keepsEndpoint = false
    /// The least of a body that is left to a pump between two sockets.
    public var pumpBytesMin: UInt64 = 32_768
    /// The most of a request's body that is kept while another process or node of ours may still say that it does not serve it.
    public var replayBytesMax = 65_536
    /// The same while an HTTP/2 service may still refuse the stream: its first window, and what arrives until that stops us.
    static let streamReplayBytesMax = 524_288
    /// Whether requests that do not say what they are known by get a `traceparent` and an `x-request-id`.
    public var makesTraces = false
    /// The `Host` of every forwarded request; empty: as it came.
    public var hostHeader: [UInt8] = []
    /// The service's own host and port, which the client's `Host` replaces in redirects and cookies.
    public var serviceAddress: [UInt8] = []
    /// Whether that is a loopback address. Redirects to it then stay.
    public var isServiceLoopback = false
    /// The `Host` of a forwarded request that came with none, or with an empty one.
    public var missingHost: [UInt8] = []
    /// Whether the service is spoken to over TLS.
    public var isServiceSecure = false
    /// Put in front of the path of every forwarded request; no slash at its end.
    public var targetPrefix: [UInt8] = []
    /// Whether the service's URL has a slash after that prefix.
    public var prefixEndsInSlash = false

    public init() {}

    var servicePath: ServicePath { ServicePath(prefix: targetPrefix, endsInSlash: prefixEndsInSlash) }

    /// Whether the client's `Host` may replace something in the response.
    func restoresHost(in response: Head, _ bytes: Span<UInt8>) -> Bool {
        if !hostHeader.isEmpty { return true }
        if serviceAddress.isEmpty { return false }
        let isRedirect = response.contains(.location) || response.contains(.refresh)
        return isRedirect && !isServiceLoopback || HostRestoration.hasCookieDomain(response, bytes)
    }
}

extension Duration {
    /// A time limit in which zero means none, for code that always sets a timer.
    package var orUnlimited: Duration { self == .zero ? .seconds(10 * 365 * 86_400) : self }
}

/// For whom a request is written.
public enum Passage: Equatable, Sendable {
    /// The service, or what leads to it.
    case service
    /// The same, but the client's address stands in the request already: another node of ours wrote it.
    case serviceAfterNode
    /// Another process of this node, which serves the request in our place: what only we may read goes along, and field lines.
    case sibling(fields: [UInt8] = [])
    /// Another node of ours, with field lines that say so.
    case node([UInt8])

    var isSibling: Bool { if case .sibling = self { true } else { false } }

    /// Whether it is for a process or node of ours.
    var isOurs: Bool {
        switch self {
        case .sibling, .node: true
        case .service, .serviceAfterNode: false
        }
    }
}

/// Shared by the HTTP connections of one loop.
public final class HTTPContext {
    /// Roughly the size of a subclass of `HTTPConnection`, for prefetching.
    static let connectionBytes = 1_280

    public let loop: Loop
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    public var settings: HTTPSettings
    /// Whether each response is the last of its connection: clients should go elsewhere.
    @safe @exclusivity(unchecked) public var endsConnections = false
    /// Whether HTTP/2 connections free their spare buffers, and ask before a window grows.
    public var isShortOfMemory = false
    /// For what requests are known by.
    public var traceNumbers: TraceNumbers
    /// Heads are written here before they go to a channel. Empty between uses.
    var scratch = ByteBuffer()
    private var pumpStart: PumpStart?

    public init(_ loop: Loop, settings: HTTPSettings, traceNumbers: TraceNumbers = TraceNumbers()) {
        self.loop = loop
        self.settings = settings
        self.traceNumbers = traceNumbers
    }

    /// Calls the connection's `startPumps` at the end of the turn: what was received in this turn has gone through us then,
    /// and all that follows may go by itself.
    func pumpSoon(_ connection: HTTPConnection) {
        let task = pumpStart ?? PumpStart()
        pumpStart = task
        task.connections.append(connection)
        loop.afterTurn(task)
    }

    /// Writes what is in `scratch` to the channel and empties it.
    func flush(to channel: Channel) {
        scratch.consume { bytes in
            channel.write(bytes)
            return bytes.count
        }
    }
}

/// The connections whose bodies go over to pumps at the end of the turn.
private final class PumpStart: AfterTurn {
    var connections: [HTTPConnection] = []

    override func run() {
        for connection in connections { connection.startPumps() }
        connections.removeAll(keepingCapacity: true)
    }
}
