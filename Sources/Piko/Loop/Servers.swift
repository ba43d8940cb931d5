// A client's checked configuration and its connectors: creates listeners and opens connections to endpoints.

internal import PikoBase
internal import PikoConfig
internal import PikoReactor
internal import PikoTransport
internal import PikoTunnels

/// The state behind a `PikoClient`.
final class Servers: @unchecked Sendable {
    private static let checkedEndpointsMax: Int = 1_024

    let runtime: Runtime
    let configuration: PikoConfiguration
    let events: EventHub
    let connect: AgentConfig.Connect
    let connectors: [ServerConnector]
    /// The server that took the last connection, and is asked first for the next.
    private var preferred: Int
    /// Checking a name goes through the agent's whole schema, which is too slow for every connection.
    private var checkedEndpoints: Set<String> = []

    @LoopActor
    init(_ configuration: PikoConfiguration, events: EventHub, runtime: Runtime) throws(PikoError) {
        self.runtime = runtime
        self.configuration = configuration
        self.events = events
        do throws(ConfigError) {
            let config: AgentConfig = try AgentSettings.config(configuration)
            let credentials: AgentCredentials = try AgentCredentials(
                reading: config, environment: ProxyEnvironment(ProgramEnvironment.variables))
            _ = try config.connect.token.read()
            connect = config.connect
            connectors = runtime.context.connectors(connect, credentials)
        } catch {
            throw PikoError(error)
        }
        preferred = Int.random(in: connectors.indices)
    }

    func deadline(after time: Duration) -> Instant { runtime.loop.now + time }

    private func check(_ endpoint: String) throws(PikoError) {
        if checkedEndpoints.contains(endpoint) { return }
        _ = try AgentSettings.listener(endpoint, address: nil)
        if checkedEndpoints.count == Self.checkedEndpointsMax { checkedEndpoints = [] }
        checkedEndpoints.insert(endpoint)
    }

    /// A registration, not yet started, whose connections go to the application.
    @LoopActor
    func listener(on endpoint: String, offer: PikoOffer) throws(PikoError) -> (Registration, AcceptQueue) {
        try check(endpoint)
        let queue: AcceptQueue = AcceptQueue(loop: runtime.loop, configuration: configuration) { [events] in
            events.publish(.overloaded, endpoint: endpoint)
        }
        return (Registration(endpoint, service: queue, offer: try offer.checked(), servers: self), queue)
    }

    /// A registration, not yet started, whose connections go to an address.
    @LoopActor
    func forwarder(on endpoint: String, to address: PikoAddress, offer: PikoOffer) throws(PikoError) -> Registration {
        let listener: ListenerConfig = try AgentSettings.listener(endpoint, address: address)
        let dialer: Dialer = Dialer(loop: runtime.loop, resolver: runtime.context.resolver, to: listener.address)
        let service: TCPService = TCPService(
            endpoint: endpoint, loop: runtime.loop, dialer: dialer, settings: TCPServiceSettings(), logger: runtime.context.logger)
        service.reachabilityChanged = { [events, unowned service] in
            if service.isUnreachable { events.publish(.serviceUnreachable(address), endpoint: endpoint) }
        }
        return Registration(endpoint, service: service, offer: try offer.checked(), servers: self)
    }

    /// Asks each server at most once, all within `timeout`.
    @LoopActor
    func open(_ endpoint: String) async throws(PikoError) -> PikoConnection {
        try check(endpoint)
        let (first, end): (Int, Instant) = (preferred, deadline(after: connect.timeout))
        var target: ConnectTarget = ConnectTarget(endpoint: endpoint, transport: connect.transport)
        var failure: PikoError?
        for step in connectors.indices {
            let index: Int = (first + step) % connectors.count
            let share: Duration = max(.milliseconds(1), (end - runtime.loop.now) / (connectors.count - step))
            target.timeMax = step == connectors.count - 1 ? share : min(share, TunnelListener.firstTimeMax)
            switch try await attempt(target, at: connectors[index]) {
            case .success(let connection):
                preferred = index
                return connection
            case .failure(let cause):
                let error: PikoError = PikoError(cause, server: connectors[index].target, port: .proxy, endpoint: endpoint)
                if !cause.isTransient { throw error }
                // An answer explains more than a server that is down.
                if failure == nil || cause.status != nil { failure = error }
            }
        }
        throw failure ?? .closed
    }

    @LoopActor
    private func attempt(
        _ target: ConnectTarget, at connector: ServerConnector
    ) async throws(PikoError) -> Result<PikoConnection, ConnectError> {
        if Task.isCancelled { throw .cancelled }
        let answered: Condition = Condition(runtime.loop)
        var outcome: Result<PikoConnection, ConnectError>?
        let attempt: ConnectAttempt = connector.connect(target) { [self] result in
            outcome = result.map(adopt)
            answered.signal()
        }
        await answered.wait { outcome != nil }
        if let outcome { return outcome }
        attempt.cancel()
        throw .cancelled
    }

    private func adopt(_ connection: ServerConnection) -> PikoConnection {
        let (channel, early): (Channel, [UInt8]) =
            switch connection.upgraded.carrier {
            case .webSocket(let channel): (channel, [])
            case .raw(let channel, let leftover): (channel, leftover)
            }
        return PikoConnection(
            ChannelEnd(channel, socket: connection.socket, early: early.span, loop: runtime.loop, flushTime: connect.timeout),
            clientAddress: nil)
    }
}
