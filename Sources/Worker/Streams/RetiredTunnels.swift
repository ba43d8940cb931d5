// Lets an agent's renewed token cover its retired tunnels. A retired session takes no calls, so its worker asks for the token of the
// same agent's serving tunnel, at whichever worker or node that is. Agents need to know nothing about it.

import PikoAuthentication
import PikoBase
import PikoMemory
import PikoReactor
import PikoTransport

/// This worker's tunnels that only finish their streams.
final class RetiredTunnels {
    private final class Entry {
        let tunnel: Tunnel
        var askedAt: Instant?

        init(_ tunnel: Tunnel) { self.tunnel = tunnel }
    }

    private unowned let port: ProxyPort
    private let courier: NoticeCourier
    /// By endpoint and `Tunnel.id`.
    private var entries: [ExactName: [UInt64: Entry]] = [:]
    private lazy var timer = CallbackTimer(port.context.loop) { [unowned self] in review() }

    private static let interval = Duration.seconds(1)
    private static let pauseMax = Duration.seconds(300)
    private static let lookupsMax = 256

    init(_ port: ProxyPort, courier: NoticeCourier) {
        self.port = port
        self.courier = courier
    }

    func add(_ tunnel: Tunnel) {
        guard tunnel.traits.listener != 0, !tunnel.token.digests.isEmpty else { return }
        entries[tunnel.endpoint.name, default: [:]][tunnel.id] = Entry(tunnel)
        if !timer.isScheduled { timer.schedule(after: Self.interval) }
    }

    func remove(_ tunnel: Tunnel) {
        let name = tunnel.endpoint.name
        entries[name]?[tunnel.id] = nil
        if entries[name]?.isEmpty == true { entries[name] = nil }
    }

    /// It asks early, so that a gap shortly before the expiry cuts nothing, and more often as the time runs out.
    private func isDue(_ entry: Entry) -> Bool {
        let tunnel = entry.tunnel
        guard !tunnel.isUnused else { return false }
        if tunnel.lacksKey { return true }
        guard tunnel.expiry != nil else { return false }
        guard let askedAt = entry.askedAt else { return true }
        let pause = min(Duration.seconds(Int64(tunnel.secondsLeft / 4)), Self.pauseMax)
        return port.context.loop.now - askedAt >= pause
    }

    private func review() {
        let due = entries.filter { $0.value.values.contains(where: isDue) }.keys
        for name in due.shuffled().prefix(Self.lookupsMax) { port.streams.findRoute(of: name.text) }
        if !entries.isEmpty { timer.schedule(after: Self.interval) }
    }

    func routeKnown(_ endpoint: Endpoint) {
        for entry in (entries[endpoint.name] ?? [:]).values where isDue(entry) {
            entry.askedAt = port.context.loop.now
            let listener = entry.tunnel.traits.listener
            courier.tellServers(of: endpoint, .tokenWanted(listener: listener, digests: entry.tunnel.token.digests, node: courier.ownNode))
        }
    }

    /// Answers for this worker's serving tunnels.
    func tellToken(of endpoint: String, listener: UInt32, after old: TokenDigests, to node: UInt64) {
        let successors = port.routes.known(endpoint)?.tunnels.filter { Self.renews($0, old, of: listener) }
        guard let longest = successors?.max(by: { $0.expiry ?? .max < $1.expiry ?? .max }) else { return }
        let token = AgentNotice.Kind.token(listener: listener, digests: longest.token.digests, expiry: longest.expiry ?? .max)
        courier.tell(node: node, AgentNotice(endpoint, token))
    }

    private static func renews(_ tunnel: Tunnel, _ old: TokenDigests, of listener: UInt32) -> Bool {
        let new = tunnel.token.digests
        guard !tunnel.lacksKey, new.subject == old.subject else { return false }
        if tunnel.belongs(to: listener) { return true }
        // An agent may get a new listener ID with a reload or upgrade. Then only the token tells that it is the same agent.
        // A subject alone would let a new token rescue a leaked one.
        return old.id != 0 && new == old
    }

    /// The tunnel takes the new token's marks, and its streams keep the old ones. So revoking either token cuts them.
    func cover(_ endpoint: String, listener: UInt32, digests: TokenDigests, expiry: UInt64) {
        let all = port.authentications
        for tunnel in (entries[endpoint] ?? [:]).values.map(\.tunnel) where tunnel.belongs(to: listener) {
            guard !digests.isEmpty, digests.subject == tunnel.token.digests.subject else { continue }
            guard tunnel.lacksKey || expiry > tunnel.expiry ?? .max else { continue }
            // The other node may not have heard of a revocation yet.
            guard all.accepts(digests, ofAgentOf: tunnel.endpoint.tenant), all.mayServe(tunnel.endpoint, digests) else { continue }
            var token = tunnel.token
            token.digests = digests
            tunnel.renew(token, expiry: expiry == .max ? nil : expiry)
        }
    }
}
