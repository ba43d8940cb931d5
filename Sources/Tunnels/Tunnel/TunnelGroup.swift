// The tunnels of one listener: one for each degree of redundancy, each at a different server.

package import PikoBase
package import PikoConfig
internal import PikoReactor

/// Offers one endpoint through one or more tunnels.
package final class TunnelGroup {
    package private(set) var tunnels: [TunnelListener] = []
    /// Called once, when the last tunnel has ended. That can happen inside `stop` or `abandon`.
    package var finished: () -> Void = {}
    private var tunnelsLeft: Int
    private var places: ServerPlaces

    package init(
        endpoint: String, service: TunnelService, servers: [ServerConnector], connect: AgentConfig.Connect, context: TunnelContext,
        metrics: ConnectionMetrics? = nil, offer: EndpointOffer = EndpointOffer()
    ) {
        places = ServerPlaces(servers: servers.count, tunnels: connect.redundancy, first: Int(Random.number() & 0xffff))
        tunnelsLeft = connect.redundancy
        for (number, place) in places.places.enumerated() {
            let tunnel: TunnelListener = TunnelListener(
                endpoint: endpoint, loop: context.loop, connector: servers[place], service: service, logger: context.logger,
                transport: connect.transport, keepAlive: connect.keepAlive
            ) { [unowned self] in tunnelEnded() }
            if let first = tunnels.first { tunnel.id = first.id }
            tunnel.gauge.metrics = metrics
            tunnel.claims = TunnelClaims(offer, endpoint: endpoint, logger: context.logger)
            tunnel.claims?.visitorKeys = (service as? any ChecksVisitors)?.visitorKeys
            tunnel.pool?.budget = context.idleData
            tunnel.memory = context.memory
            tunnel.windowBytes = connect.stream.windowBytes
            tunnel.serverCount = servers.count - connect.redundancy + 1
            if servers.count > 1 { tunnel.chooseServer = { [unowned self] step in take(step, tunnel: number).map { servers[$0] } } }
            if connect.redundancy > 1 { tunnel.partners = { [unowned self, unowned tunnel] in tunnels.filter { $0 !== tunnel } } }
            if servers.count > 1, servers[0].url == servers[1].url { tunnel.siblings = tunnel.partners }
            tunnels.append(tunnel)
        }
    }

    /// Whether clients can reach the service now.
    package var isConnected: Bool { tunnels.contains(where: \.isConnected) }

    /// Tells the server that two tunnels belong to one listener. Set it before `start`.
    package var id: UInt64 {
        get { tunnels[0].id }
        set { for tunnel in tunnels { tunnel.id = newValue } }
    }

    /// Makes a call for a listener that this one has replaced.
    package func adopt(call: [UInt8]) {
        let tunnel = tunnels.first { $0.current?.isSilent == false } ?? tunnels[0]
        tunnel.leftovers.adopt(call: call)
    }

    /// The cluster has given up that node.
    package func cutStreams(at node: UInt64) { for tunnel in tunnels { tunnel.leftovers.cutStreams(at: node) } }

    /// Sends the events of all tunnels to `report`.
    package func observe(_ report: @escaping (TunnelEvent) -> Void) { for tunnel in tunnels { tunnel.report = report } }

    /// Connects, and reconnects until stopped.
    package func start() { for tunnel in tunnels { tunnel.start() } }

    /// Tells the servers that no listener with this ID follows, so that its sticky clients move at once. Call it just before `stop`.
    /// Go-away cannot say that, because it also ends a session that another one replaces.
    package func announceStop() {
        for tunnel in tunnels { tunnel.current?.calls?.call(Array(#"{"call":"stop"}"#.utf8)) { _ in } }
    }

    /// Sends go-away and ends when the open streams are done.
    package func stop() { for tunnel in tunnels { tunnel.stop() } }

    /// Ends at once and cuts the open streams.
    package func abandon() { for tunnel in tunnels { tunnel.abandon() } }

    /// Reconnects the tunnels whose source address has changed.
    package static func networkChanged(_ groups: [TunnelGroup]) {
        // Most tunnels go to the same server, so each route is looked up once.
        var known: [String: IPAddress?] = [:]
        func source(_ peer: SocketAddress) -> IPAddress? {
            let name: String = peer.description
            if let found = known[name] { return found }
            let found: IPAddress? = SocketAddress.source(towards: peer)
            known[name] = .some(found)
            return found
        }
        for group in groups { for tunnel in group.tunnels { tunnel.networkChanged(source) } }
    }

    /// Returns the server that the tunnel asks next, or nil if that doesn't change.
    private func take(_ step: ServerStep, tunnel: Int) -> Int? {
        switch step {
        case .next: return places.move(tunnel)
        case .back: return places.goBack(tunnel)
        case .took: places.hold(tunnel)
        case .lost: places.release(tunnel)
        }
        return nil
    }

    private func tunnelEnded() {
        tunnelsLeft -= 1
        if tunnelsLeft == 0 { finished() }
    }
}
