// The agent's own port: `GET /metrics` for Prometheus, and `/health` and `/ready` for probes.

internal import PikoMemory
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTransport
internal import PikoTunnels
internal import PikoWire

/// Serves the metrics of all listeners.
final class MetricsServer: ListenerDelegate {
    private let context: HTTPContext
    fileprivate let registry: MetricsRegistry
    private var listeners: [Listener] = []
    fileprivate var connections: [ObjectIdentifier: MetricsConnection] = [:]
    fileprivate private(set) var isReleased = false
    private var resume: CallbackTimer?
    private var sweep: CallbackTimer?
    private var sweepsLeft = 10

    init(loop: Loop, registry: MetricsRegistry) {
        context = HTTPContext(loop, settings: HTTPSettings())
        self.registry = registry
        super.init()
        resume = CallbackTimer(loop) { [unowned self] in
            for listener in self.listeners { listener.resume() }
        }
    }

    /// Starts to accept on a listening socket.
    func add(_ descriptor: consuming OwnedDescriptor) throws(SystemError) {
        listeners.append(try Listener(context.loop, adopting: descriptor, delegate: self))
    }

    /// While the old process still accepts, the kernel may wake only that process for a connection, just as it stops. Nobody would take
    /// that connection before the next one arrives, so this process looks for it.
    func sweepQueues() {
        sweep = CallbackTimer(context.loop) { [unowned self] in
            for listener in listeners {
                while let descriptor = Listener.accept(from: listener.descriptor) { accepted(listener, descriptor: descriptor) }
            }
            sweepsLeft -= 1
            if sweepsLeft > 0 { sweep?.schedule(after: .seconds(1)) }
        }
        sweep?.schedule(after: .seconds(1))
    }

    override func accepted(_ listener: Listener, descriptor: consuming OwnedDescriptor) {
        guard let stream = try? Stream(context.loop, adopting: descriptor) else { return }
        let connection = MetricsConnection(context, channel: stream, server: self)
        connections[ObjectIdentifier(connection)] = connection
        connection.start()
    }

    override func acceptFailed(_ listener: Listener, error: SystemError) {
        resume?.schedule(after: .milliseconds(200))
    }

    /// The listening sockets.
    var descriptors: [Int32] { listeners.map(\.descriptor) }

    /// Leaves the address to another server. Connections that came to this one and were not answered yet are answered once.
    func release() {
        isReleased = true
        for listener in listeners { listener.detach() }
        listeners = []
        for connection in Array(connections.values) where connection.hasServed { connection.finishSoon() }
        resume?.cancel()
    }

    /// Stops listening.
    func close() {
        for listener in listeners { listener.close() }
        listeners = []
        resume?.cancel()
    }
}

/// One connection to the metrics port.
private final class MetricsConnection: HTTPConnection {
    private let server: MetricsServer
    /// Whether a request came: the next one may go elsewhere.
    private(set) var hasServed = false

    init(_ context: HTTPContext, channel: Channel, server: MetricsServer) {
        self.server = server
        super.init(context, channel: channel, clientHost: [])
    }

    override func requestArrived() {
        hasServed = true
        if server.isReleased { finishSoon() }
        if isFor("/health") || isFor("/ready") {
            if isFor("/ready"), !server.registry.checkReady() { return respondError(status: 503, "not connected yet") }
            let body = Array("ok\n".utf8)
            return respond(status: 200, contentType: "text/plain", body: body.span)
        }
        guard isFor("/metrics") else {
            respondError(status: 404, "not found")
            return
        }
        guard head.method == .get || head.method == .head else {
            respondError(status: 405, "method not allowed")
            return
        }
        var metrics = MetricsWriter()
        AgentMetricsText.write(server.registry.endpoints, into: &metrics)
        AgentMetricsText.write(server.registry.connections, into: &metrics)
        if let udp = server.registry.udp { UDPCounter.render(into: &metrics) { udp.value(udp: $0) } }
        server.registry.memory?.render(into: &metrics)
        server.registry.writeMore(&metrics)
        respond(status: 200, contentType: MetricsText.contentType, body: metrics.text.span)
    }

    override func connectionClosed() { server.connections[ObjectIdentifier(self)] = nil }

    private func isFor(_ path: StaticString) -> Bool {
        withHeadBytes { bytes in
            let target = bytes.extracting(head.originTarget)
            guard target.count >= path.utf8CodeUnitCount else { return false }
            if target.count > path.utf8CodeUnitCount, target[path.utf8CodeUnitCount] != UInt8(ascii: "?") { return false }
            return equals(target, 0..<path.utf8CodeUnitCount, path)
        }
    }
}
