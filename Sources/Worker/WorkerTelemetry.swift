// What the worker counts and logs. Counters go into the worker's slab of the shared memory, where the sum over all processes
// is read for /metrics and where they outlive the worker.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import Glibc
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoTransport
import PikoWire

/// Counters, log and access log of one worker.
final class WorkerTelemetry {
    let log: Logger
    private let loop: Loop
    let counters: Counters
    let heartbeats: Heartbeats
    private let region: CounterRegion
    /// The traffic of endpoints; nil in memory that a supervisor without it made.
    private let traffic: NamedTraffic?
    private let endpointTally: TrafficTally?
    private let nodeTally: TrafficTally?
    /// The totals of tenants.
    let usage: UsageCounter?
    private let nodeStart: UInt64
    /// Requests that this worker served, for those who ask for OpenMetrics.
    private(set) var exemplars = Exemplars()
    private var nextExemplar = Instant(nanoseconds: 0)
    let accessLog: ProxyAccessLog
    let agentLog: AgentLog
    let descriptors: DescriptorGuard
    var stalls = StallWatch()
    private var rejectionWarning = WarningLimit()
    private var entranceNotice = WarningLimit()
    /// The last failures, for people.
    private(set) var failures = FailureLog()

    init(
        _ loop: Loop, setup: WorkerSetup, config: ServerConfig, counters descriptor: consuming OwnedDescriptor,
        usage: consuming OwnedDescriptor
    ) throws {
        self.loop = loop
        nodeStart = setup.nodeStart
        let memory = try SharedRegion(adopting: descriptor)
        region = try CounterRegion(opening: memory)
        traffic = NamedTraffic(opening: memory, behind: region)
        endpointTally = traffic.map { TrafficTally(loop, $0.endpoints) }
        nodeTally = traffic.map { TrafficTally(loop, $0.nodes) }
        self.usage = UsageCounter(loop, opening: try SharedRegion(adopting: usage))
        guard Int(setup.slab) < region.slabCount else { throw WorkerSetupError.noSlab }
        counters = Counters(slab: region.slab(Int(setup.slab)))
        heartbeats = Heartbeats(region, own: counters.slab, now: loop.now)
        log = Logger(
            settings: LogSettings(
                level: config.log.level, subsystems: config.log.subsystems,
                format: ProgramEnvironment.isTerminal(2) ? .human : .json),
            worker: setup.worker, clock: { SystemClock.unixNanoseconds }, sink: StandardErrorSink.shared)
        log.counters = counters
        descriptors = DescriptorGuard(loop, counters: counters, log: log)
        accessLog = ProxyAccessLog(log, config.proxy.accessLog, node: setup.nodeID)
        agentLog = AgentLog(log, isDisabled: config.upstream.isAccessLogDisabled)
    }

    /// Applies a new configuration.
    func configure(_ config: ServerConfig) {
        log.change(level: config.log.level, subsystems: config.log.subsystems)
        accessLog.configure(config.proxy.accessLog)
        agentLog.isDisabled = config.upstream.isAccessLogDisabled
    }

    /// Writes what waits for the turn's end: there is no next turn.
    func flush() {
        for tally in [endpointTally, nodeTally, usage?.tally] { tally?.run() }
    }

    // MARK: Connections

    func connectionOpened(_ listener: ListenerKind, isMoved: Bool) {
        counters.add(isMoved ? .connectionsMovedIn : .connectionsReceived)
        counters.add(PortLabel(listener).open)
    }

    func connectionClosed(_ listener: ListenerKind) {
        counters.subtract(PortLabel(listener).open)
    }

    /// A connection of a shared port has turned out to be an agent's.
    func connectionBecameAgent() {
        connectionClosed(.proxy)
        counters.add(PortLabel.upstream.open)
    }

    func count(_ counter: PortCounter) { counters.count(counter) }
    func tcpClientCame() { counters.openAtTCPPorts &+= 1 }
    func tcpClientLeft() { counters.openAtTCPPorts &-= 1 }

    /// A connection that came from the supervisor could not be served.
    func connectionLost(_ listener: ListenerKind) {
        counters.add(.connectionsReceived)
        counters.add(.refusedByLimit)
    }

    /// A connection was turned away unread.
    func refused(_ counter: Counter) { counters.add(counter) }

    /// A message came with fewer descriptors than it was sent with.
    func outOfDescriptors() { descriptors.ranOut() }

    /// Something else that a sibling sent could not be taken.
    func shed() { counters.add(.refusedByLimit) }

    func moved() { counters.add(.connectionsMovedOut) }
    func moveFailed() { counters.add(.controlErrors) }
    func relayed() { counters.add(.connectionsRelayed) }
    func count(_ counter: RelayCounter) { counters.count(counter) }
    func count(stream counter: StreamCounter) { counters.count(stream: counter) }
    func controlMessageRefused() { counters.add(.controlErrors) }
    func lookupRefused() { counters.add(.refusedByLimit) }
    func tunnelRefused() { counters.add(.refusedByLimit) }
    func refusedByQuota(_ counter: Counter) { counters.add(counter) }
    func count(_ counter: HTTP2Counter) { counters.count(counter) }

    func count(_ counter: CertificateCounter) { counters.count(counter) }
    func count(fleet counter: FleetCounter) { counters.count(fleet: counter) }
    func tunnelBrokeProtocol() { counters.add(.tunnelProtocolErrors) }

    func dataConnectionOpened() { counters.add(.dataConnectionsOpen) }
    func dataConnectionClosed() {
        counters.subtract(.dataConnectionsOpen)
        connectionClosed(.upstream)
    }
    func dataConnectionRefused() { counters.add(.dataConnectionsRefused) }
    func dataConnectionMoved() { counters.add(.dataConnectionsMoved) }
    func dataStream() { counters.add(.dataStreams) }
    func dataShortage() { counters.add(.dataShortages) }

    /// A request goes to another node.
    func remoteRequest(_ node: PeerNode) {
        counters.add(.remoteRequests)
        guard let traffic = traffic?.nodes, let nodeTally else { return }
        let seconds = loop.now.nanoseconds / 1_000_000_000
        if let known = node.traffic, traffic.isGood(known, now: seconds) {
            traffic.touch(known, now: seconds)
            return nodeTally.add(known, .connections)
        }
        let name = Array(node.id.utf8)
        let place = traffic.place(of: name.span, now: seconds)
        node.traffic = place
        traffic.add(place, .connections)
    }
    /// A request that another node sent is over.
    func nodeRequest(status: Int) {
        counters.add(.nodeRequests)
        if status >= 500 { counters.add(.nodeRequestErrors) }
    }
    func nodeRequestDeclined() { counters.add(.nodeRequestsDeclined) }
    func tunnelExpired() { counters.add(.tunnelsExpired) }
    func tunnelRevoked() { counters.add(.tunnelsRevoked) }
    func transferSlowed() { counters.add(.delayedBytes) }
    func refusalDelayed() { counters.add(.delayedRefusals) }

    /// A request without a good token. What exactly is wrong with it is for the log.
    func tokenRefused(_ listener: ListenerKind, _ error: AuthenticationError) {
        counters.add(.tokensRefused)
        log.debug(.server, "no valid token") {
            $0.field("port", "\(listener)")
            $0.field("err", error.detail)
        }
    }

    func nodeProofRefused() { counters.add(.nodeProofsRefused) }
    func nodeConnectionOpened() { counters.add(.nodeConnectionsOpen) }
    func nodeConnectionClosed() { counters.subtract(.nodeConnectionsOpen) }
    func nodeConnectionRefused() { counters.add(.refusedByLimit) }
    func nodeDialFailed() { counters.add(.nodeDialFailures) }

    func handshakeDone(isResumed: Bool) {
        counters.add(.handshakes)
        if isResumed { counters.add(.handshakesResumed) }
    }
    func handshakeFailed(_ text: String, peer: @autoclosure () -> SocketAddress?, isServer: Bool, hasSent: Bool) {
        counters.add(.handshakesFailed)
        log.log(entranceLevel(hasSent: isServer && hasSent), .server, "TLS handshake failed") {
            if let peer = peer() { $0.field("peer", peer.description) }
            $0.field("is_client", isServer ? "no" : "yes")
            $0.field("err", text)
        }
    }

    /// The level of a line about a connection that ends before its first request. Strangers cause any number of them, and health checks
    /// send nothing.
    func entranceLevel(hasSent: Bool) -> LogLevel { hasSent && entranceNotice.isDue(loop.now) ? .info : .debug }

    func tunnelMoved() { counters.add(.sessionsMoved) }
    func parked() { counters.add(.reconnectWaits) }
    func sharedCookie() { counters.add(.sharedCookies) }
    func unreached() { counters.add(.unreached) }
    func parkRefused() { counters.add(.refusedByLimit) }

    func streams(_ count: Int) { counters.set(.streamsOpen, UInt64(count)) }

    // MARK: Requests

    func requestStarted() { counters.add(.requestsInFlight) }
    func headRefused(status: Int, from client: PeerAddress) {
        counters.add(.requestHeadErrors)
        counters.failed(.invalidRequest, .proxy)
        guard status == 408 else { return }
        log.log(entranceLevel(hasSent: true), .proxy, "request headers timed out") {
            if let address = client.ip { $0.field("client_addr", address) }
            $0.field("reason", "the headers were not complete within proxy.http.read_header_timeout")
        }
    }
    func upstreamRequest() { counters.add(.upstreamRequests) }
    func requestTooSlow() { counters.add(.requestsTooSlow) }
    func retried() { counters.add(.requestRetries) }
    func withoutUpstream() { counters.add(.requestsWithoutUpstream) }

    /// A request moved to a sibling before it was served: the sibling counts it.
    func requestMoved() { counters.subtract(.requestsInFlight) }

    /// A request failed. Clients that leave early are counted, but not listed.
    func requestFailed(_ cause: FailureCause, _ endpoint: Endpoint?, wasCut: Bool, example: () -> FailureExample) {
        counters.failed(cause, .proxy)
        if cause == .clientLeft { return }
        if cause == .noAgent || cause == .nodeUnreachable, !wasCut, let endpoint { usage?.add(endpoint, .noAgent) }
        let isKnown = endpoint.map(wasServed) ?? false
        if isKnown, cause.isOfEndpoint, let endpoint, let traffic = traffic?.endpoints {
            // The supervisor takes a new time without a new count for one more failure.
            endpointTally?.run()
            traffic.set(place(of: endpoint, traffic), .lastFailure, SystemClock.unixSeconds << 8 | UInt64(cause.rawValue))
        }
        _ = failures.note(cause, .proxy, endpoint: endpoint?.name ?? "", isKnown: isKnown, at: SystemClock.unixNanoseconds, example: example)
    }

    /// Counts a failure of the endpoint, although another one may still serve the request.
    func requestMovedOn(from endpoint: Endpoint, status: Int, _ cause: FailureCause, example: () -> FailureExample) {
        if wasServed(endpoint), let traffic = traffic?.endpoints { endpointTally?.add(place(of: endpoint, traffic), .status(status)) }
        requestFailed(cause, endpoint, wasCut: false, example: example)
    }

    /// An agent was rejected. A node that drains is no reason for a warning.
    func agentRejected(_ cause: FailureCause, endpoint: String, tenant: String, address: String, status: Int) {
        counters.failed(cause, .upstream)
        if cause == .draining { return }
        // Anyone can send any text as the tenant.
        let tenant = tenant.isEmpty || TenantRule.id(tenant) == nil ? tenant : "(invalid)"
        let name = tenant.isEmpty ? endpoint : "\(tenant)/\(endpoint)"
        let isKnown = isCounted(Array(name.utf8))
        let isDue = failures.note(cause, .upstream, endpoint: name, isKnown: isKnown, at: SystemClock.unixNanoseconds) {
            FailureExample(status: status, address: address)
        }
        guard isDue, rejectionWarning.isDue(loop.now) else { return }
        log.warn(.upstream, "agent rejected") {
            $0.field("endpoint-id", endpoint)
            if !tenant.isEmpty { $0.field("tenant-id", tenant) }
            $0.field("agent_addr", address)
            $0.field("cause", cause.name)
            $0.field("reason", cause.text)
        }
    }

    /// The request of `head` is over. What was never sent on counts for no endpoint but those that are counted already: clients can name any.
    /// `counted`: bytes that are in the tenant's totals already.
    func requestFinished(
        _ method: Method, _ summary: ExchangeSummary, _ endpoint: Endpoint?, _ trace: RequestTrace = RequestTrace(),
        counted: CountedBytes = CountedBytes()
    ) {
        counters.subtract(.requestsInFlight)
        guard summary.status != 0 else { return }
        let method = MethodLabel(rawValue: method.rawValue) ?? .other
        counters.request(status: summary.status, method: method, latency: loop.now - summary.started)
        counters.observe(.requestBytes, summary.requestBodyBytes)
        counters.observe(.responseBytes, summary.responseBodyBytes)
        if let firstByte = summary.firstByte {
            counters.observe(.timeToFirstByte, firstByte - summary.started)
            if trace.isKnown, loop.now >= nextExemplar { note(trace, firstByte - summary.started) }
        }
        if summary.status == 504 { counters.add(.requestTimeouts) }
        if summary.wasUpgraded { counters.add(.upgrades) }
        // One that became a byte stream is a connection, and no request that took so long.
        if let endpoint, let traffic = traffic?.endpoints, let tally = endpointTally, summary.status != 101,
            let place = place(of: endpoint, traffic, summary)
        {
            endpoint.work &+= 1 &+ (summary.requestBodyBytes &+ summary.responseBodyBytes) >> 15
            tally.add(place, .status(summary.status))
            if summary.status < 500, summary.failure?.isOfEndpoint == true { tally.add(place, .cutResponses) }
            let nanoseconds = (loop.now - summary.started).clampedNanoseconds
            tally.add(place, .nanoseconds, nanoseconds)
            if nanoseconds > 250_000_000 { tally.add(place, .transferNanoseconds, transferTime(summary).clampedNanoseconds) }
            tally.add(place, .bytesIn, summary.requestBodyBytes)
            tally.add(place, .bytesOut, summary.responseBodyBytes)
        }
        if let endpoint, let usage, !endpoint.tenant.isEmpty, summary.attempts > 0, summary.status != 101 {
            var counted = counted
            usage.add(endpoint, .status(summary.status))
            usage.add(endpoint, .nanoseconds, (loop.now - summary.started).clampedNanoseconds)
            usage.add(endpoint, received: summary.requestBodyBytes, sent: summary.responseBodyBytes, since: &counted)
        }
        if summary.wasUpgraded {
            streamEnded(endpoint, received: summary.requestBodyBytes, sent: summary.responseBodyBytes, counted: counted)
        }
    }

    /// Downloads, uploads and event streams take long without the service being slow.
    private func transferTime(_ summary: ExchangeSummary) -> Duration {
        let isUpload = summary.requestBodyBytes > 65_536
        return loop.now - (isUpload ? summary.started : summary.firstByte ?? summary.started)
    }

    /// A request that may stand for those that took as long. A few a second will do.
    private func note(_ trace: RequestTrace, _ time: Duration) {
        nextExemplar = loop.now + .milliseconds(100)
        exemplars.note(
            Exemplar(high: trace.high, low: trace.low, nanoseconds: time.clampedNanoseconds, at: SystemClock.unixNanoseconds))
    }

    /// Where a request is counted for its endpoint; nil: it is not, since it was not sent on.
    private func place(of endpoint: Endpoint, _ traffic: TrafficRegion, _ summary: ExchangeSummary) -> TrafficPlace? {
        summary.attempts > 0 || summary.failure?.isOfEndpoint == true && wasServed(endpoint) ? place(of: endpoint, traffic) : nil
    }

    /// Whether the endpoint has or had an agent. Other names get no counters, because clients can invent any number of them.
    private func wasServed(_ endpoint: Endpoint) -> Bool { endpoint.isKnownServed || endpoint.lostAt != nil || isCounted(endpoint.bytes) }

    private func isCounted(_ name: [UInt8]) -> Bool {
        traffic?.endpoints.knownPlace(of: name.span, now: loop.now.nanoseconds / 1_000_000_000) != nil
    }

    /// Where the endpoint is counted.
    private func place(of endpoint: Endpoint, _ traffic: TrafficRegion) -> TrafficPlace {
        let seconds = loop.now.nanoseconds / 1_000_000_000
        if let known = endpoint.traffic, traffic.isGood(known, now: seconds) {
            traffic.touch(known, now: seconds)
            return known
        }
        let name = endpoint.bytes
        let found = traffic.place(of: name.span, now: seconds)
        endpoint.traffic = found
        return found
    }

    func upstreamError() { counters.add(.requestUpstreamErrors) }

    /// A raw connection ended.
    func streamEnded(_ endpoint: Endpoint?, received: UInt64, sent: UInt64, counted: CountedBytes) {
        counters.add(.streamBytesReceived, received)
        counters.add(.streamBytesSent, sent)
        if let endpoint, let usage, !endpoint.tenant.isEmpty {
            var counted = counted
            usage.add(endpoint, .connections)
            usage.add(endpoint, received: received, sent: sent, since: &counted)
        }
        guard let endpoint, let traffic = traffic?.endpoints else { return }
        let place = place(of: endpoint, traffic)
        traffic.add(place, .connections)
        traffic.add(place, .bytesIn, received)
        traffic.add(place, .bytesOut, sent)
    }

    // MARK: Metrics

    /// Adds a part of the node's metrics; false when there is no such part. In one go they would hold up the loop.
    func renderMetrics(part: Int, of entries: inout [TrafficEntry], into text: inout ByteBuffer) -> Bool {
        if part == 0 {
            publishLoop()
            MetricsText.render(region.read(), version: BuildInfo.version, nodeStart: nodeStart, into: &text)
            return true
        }
        guard let traffic else { return false }
        if part == 1 {
            entries = traffic.endpoints.read()
            return true
        }
        var metrics = MetricsWriter()
        guard MetricsText.render(piece: part - 2, entries, traffic.nodes, into: &metrics) else { return false }
        text.append(metrics.text.span)
        return true
    }

    /// Copies the loop's counters into the slab; done now and then.
    func publishLoop() {
        let loop = loop.counters
        counters.setLoop(
            turns: loop.turns, events: loop.events, systemCalls: loop.systemCalls, staleCompletions: loop.staleCompletions,
            bufferShortages: loop.receiveBufferShortages, handlesOpen: loop.handlesOpen,
            handlesLingering: loop.handlesLingering, outputBytes: loop.outputBytes, outputChunks: loop.outputChunks,
            pumpBytesCopied: loop.pumpBytesCopied, pumpBytesSpliced: loop.pumpBytesSpliced,
            pipeShortages: loop.pipeShortages, pumps: loop.pumps, pipes: loop.pipes)
        counters.set(.loopTurn, self.loop.turnTimes.counts)
    }
}

/// Why a worker can't take its place.
enum WorkerSetupError: Error {
    /// There is no counter slab of that number.
    case noSlab
    /// The memory of the agents is not what it should be.
    case noAgents
}

extension PortLabel {
    /// Both lists have the same order.
    init(_ listener: ListenerKind) { self = listener == .tcp ? .proxy : PortLabel(rawValue: listener.place)! }
}
