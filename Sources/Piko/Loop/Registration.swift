// One endpoint registered at the servers: waits for the first tunnel, publishes events, and drains at the end.

internal import PikoBase
internal import PikoConfig
internal import PikoReactor
internal import PikoTunnels

/// The life of the tunnels behind one call of `serve`, `withListener` or `forward`.
final class Registration: @unchecked Sendable {
    /// How long closed sockets get to send their last bytes, because the application may exit after the drain.
    private static let lingerMax: Duration = .seconds(1)

    private let endpoint: String
    private let servers: Servers
    private let changed: Condition
    private var group: TunnelGroup?
    private var hasConnected: Bool = false
    private var claimedAddress: String?
    private var hasEnded: Bool = false
    private var failure: PikoError?
    /// Servers whose answer says that retrying won't help.
    private var refusing: Set<String> = []
    private var isTokenRefused: Bool = false
    private var handlers: Task<Void, Never>?
    private var draining: Task<Void, Never>?

    @LoopActor
    init(_ endpoint: String, service: TunnelService, offer: EndpointOffer, servers: Servers) {
        self.endpoint = endpoint
        self.servers = servers
        changed = Condition(servers.runtime.loop)
        let group: TunnelGroup = TunnelGroup(
            endpoint: endpoint, service: service, servers: servers.connectors, connect: servers.connect, context: servers.runtime.context,
            offer: offer)
        self.group = group
        group.observe { [weak self] in self?.note($0) }
        group.finished = { [weak self] in
            service.close()
            self?.hasEnded = true
            self?.changed.signal()
        }
    }

    /// Returns when the first tunnel is connected. Leaves nothing behind if it throws.
    @LoopActor
    func start() async throws(PikoError) {
        guard let group else { throw .closed }
        servers.runtime.watch(group)
        group.start()
        let targets: Set<String> = Set(servers.connectors.map(\.target))
        await changed.wait(deadline: servers.configuration.startTimeout.map(servers.deadline) ?? .never) {
            hasConnected || isTokenRefused || refusing == targets
        }
        if hasConnected { return }
        cut()
        if Task.isCancelled { throw .cancelled }
        let silent: String = targets.sorted().joined(separator: ", ")
        throw failure ?? .unreachable(reason: "\(silent): no answer within startTimeout; check the URL and that the server is running")
    }

    /// Serves until the task is cancelled, then drains. `work` is cancelled only when the grace period is over.
    @LoopActor
    func run(_ work: @escaping @LoopActor () async -> Void = {}) async throws(PikoError) {
        do {
            try await start()
        } catch {
            if error == .cancelled { return }
            throw error
        }
        handlers = Task {
            await work()
            handlers = nil
            changed.signal()
        }
        await changed.wait { false }
        await drain()
    }

    /// Sends go-away, lets connections finish within the grace period, and cuts the rest. Cancellation doesn't shorten it.
    @LoopActor
    func drain() async {
        draining = draining ?? Task { await drainOnce() }
        await draining?.value
    }

    @LoopActor
    private func drainOnce() async {
        let deadline: Instant = servers.deadline(after: servers.configuration.grace)
        group?.announceStop()
        group?.stop()
        publish(.draining(server: nil))
        await changed.wait(deadline: deadline) { hasEnded && handlers == nil }
        cut()
        handlers?.cancel()
        await handlers?.value
        await changed.poll(deadline: min(deadline, servers.deadline(after: Self.lingerMax))) { !servers.runtime.context.isLingering }
    }

    private func cut() {
        guard let group = group.take() else { return }
        group.abandon()
        servers.runtime.forget(group)
    }

    private func note(_ event: TunnelEvent) {
        switch event {
        case .connecting(let server): publish(.connecting(server: server))
        case .certificates: break
        case .claimed(let addresses): claimedAddress = addresses.first
        case .connected(let server, let isDirect, let publicURL):
            hasConnected = true
            publish(.connected(server: server, transport: isDirect ? .direct : .mux, publicURL: claimedAddress ?? publicURL))
        case .refused(let server, let cause):
            let error: PikoError = PikoError(cause, server: server, port: .upstream, endpoint: endpoint)
            if !cause.isTransient || refusing.isEmpty { failure = error }
            if !cause.isTransient { refusing.insert(server) }
            if cause.status == 401 { isTokenRefused = true }
            publish(.refused(server: server, error: error))
        case .draining(let server): publish(.draining(server: server))
        case .lost(let server, let reason): publish(.disconnected(server: server, reason: reason))
        }
        changed.signal()
    }

    private func publish(_ kind: PikoEvent.Kind) { servers.events.publish(kind, endpoint: endpoint) }
}
