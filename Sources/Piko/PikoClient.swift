// The entry point of the library: listen on endpoints and connect to them. docs/sdk.md is the manual.

/// Listens on Piko endpoints and connects to them from inside an application.
///
/// ```swift
/// let piko = PikoClient(url: "https://piko.example.com:8001", token: .file("/etc/piko/token"))
/// try await piko.serve("echo") { connection in
///     for try await bytes in connection.inbound { try await connection.write(bytes) }
/// }
/// ```
///
/// Listening needs the server's upstream port (8001 by default), and connecting needs its proxy port (8000).
/// A client needs no shutdown. All clients share one event loop thread, which starts with the first call.
public final class PikoClient: Sendable {
    /// The settings that the client was created with.
    public let configuration: PikoConfiguration
    private let hub: EventHub = EventHub()
    @LoopActor private var prepared: Servers?

    /// Creates a client. Nothing is checked or connected until the first call.
    public init(_ configuration: PikoConfiguration) { self.configuration = configuration }

    /// Creates a client for one server, with default settings.
    public convenience init(url: String, token: PikoConfiguration.Token? = nil) { self.init(PikoConfiguration(urls: [url], token: token)) }

    /// The events of this client's listeners from now on. Each access creates a stream that keeps the newest 256 unread events.
    public var events: AsyncStream<PikoEvent> { hub.subscribe() }

    /// Listens on an endpoint and runs `handler` in a new task for each connection, until the calling task is cancelled.
    ///
    /// The connection closes when its handler returns, and is reset when the handler throws. After cancellation the server sends
    /// no new connections, and running handlers get ``PikoConfiguration/grace`` before they are cancelled too.
    /// The call returns when all handlers have ended.
    ///
    /// - Throws: Only if the first tunnel can't be opened. After that the listener reconnects by itself and reports ``events``.
    public func serve(_ endpoint: String, handler: @escaping @Sendable (PikoConnection) async throws -> Void) async throws(PikoError) {
        try await serve(endpoint, offer: PikoOffer(), handler: handler)
    }

    /// Like ``serve(_:handler:)``, and also claims hosts or a port.
    public func serve(
        _ endpoint: String, offer: PikoOffer, handler: @escaping @Sendable (PikoConnection) async throws -> Void
    ) async throws(PikoError) {
        let (registration, queue): (Registration, AcceptQueue) = try await servers().listener(on: endpoint, offer: offer)
        try await registration.run { [hub, executor] in
            await withDiscardingTaskGroup { handlers in
                while let connection = await queue.next() {
                    handlers.addTask(executorPreference: executor) {
                        do { try await connection.use(handler) } catch { hub.publish(.handlerFailed(error), endpoint: endpoint) }
                    }
                }
            }
        }
    }

    /// Listens on an endpoint while `body` runs. Clients can already reach the endpoint when `body` starts.
    ///
    /// When `body` ends or the task is cancelled, the listener stops, and open connections get ``PikoConfiguration/grace``.
    ///
    /// - Throws: A ``PikoError`` if the first tunnel can't be opened, or the error of `body`.
    public func withListener<Value>(
        on endpoint: String, offer: PikoOffer = PikoOffer(), isolation: isolated (any Actor)? = #isolation,
        _ body: (PikoListener) async throws -> Value
    ) async throws -> Value {
        let (registration, queue): (Registration, AcceptQueue) = try await servers().listener(on: endpoint, offer: offer)
        try await registration.start()
        let outcome: Result<Value, any Error> = await withTaskCancellationHandler {
            do {
                return .success(try await withTaskExecutorPreference(executor) { try await body(PikoListener(queue: queue)) })
            } catch {
                return .failure(error)
            }
        } onCancel: {
            Task { await registration.drain() }
        }
        await queue.discard()
        await registration.drain()
        return try outcome.get()
    }

    /// Listens on an endpoint and relays each connection to `address`, like `piko agent tcp`. HTTP requests pass through too.
    ///
    /// It starts, reconnects and stops like ``serve(_:handler:)``.
    public func forward(_ endpoint: String, to address: PikoAddress, offer: PikoOffer = PikoOffer()) async throws(PikoError) {
        try await servers().forwarder(on: endpoint, to: address, offer: offer).run()
    }

    /// Connects to an endpoint through the server's proxy port, trying each configured server once.
    ///
    /// The connection closes when `body` returns, and is reset when `body` throws.
    ///
    /// - Throws: A ``PikoError`` if there is no connection within ``PikoConfiguration/timeout``, or the error of `body`.
    public func withConnection<Value>(
        to endpoint: String, isolation: isolated (any Actor)? = #isolation, _ body: (PikoConnection) async throws -> Value
    ) async throws -> Value {
        let servers: Servers = try await servers()
        return try await withTaskExecutorPreference(executor) { try await servers.open(endpoint).use(body) }
    }

    private var executor: any TaskExecutor { configuration.runsHandlersOnEventLoop ? LoopExecutor.shared : globalConcurrentExecutor }

    private func servers() async throws(PikoError) -> Servers { try await prepare(on: LoopExecutor.shared.start()) }

    @LoopActor
    private func prepare(on runtime: Runtime) throws(PikoError) -> Servers {
        if let prepared { return prepared }
        let servers: Servers = try Servers(configuration, events: hub, runtime: runtime)
        prepared = servers
        return servers
    }
}
