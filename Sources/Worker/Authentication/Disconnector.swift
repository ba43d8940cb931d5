// Ends what may not go on: agents and clients whose token is revoked, whose key or tenant is gone, or whom `piko server disconnect` names.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoTransport
import PikoWire

/// Ends agents and clients of this worker.
final class Disconnector {
    /// What was ended.
    struct Count {
        var agents = 0
        var clients = 0
    }

    private let authentications: Authentications
    private let routes: RouteTable
    private let tunnels: TunnelTable
    private let data: DataTable
    private let connections: ConnectionTable

    private static let disconnected = HTTPError(status: 502, reason: "disconnected", cause: .disconnected)
    private static let forbidden = HTTPError(status: 403, reason: "no longer permitted", cause: .disconnected)
    private static let revoked = HTTPError(status: 401, reason: "invalid token", cause: .tokenRevoked)
    private static let withdrawn = HTTPError(status: 401, reason: "endpoint not permitted", cause: .tokenEndpoint)

    init(authentications: Authentications, routes: RouteTable, tunnels: TunnelTable, data: DataTable, connections: ConnectionTable) {
        self.authentications = authentications
        self.routes = routes
        self.tunnels = tunnels
        self.data = data
        self.connections = connections
    }

    /// Ends everything of these tenants, which are suspended or gone.
    func end(tenants: Set<String>) {
        if tenants.isEmpty { return }
        func isMeant(_ endpoint: Endpoint?) -> Bool {
            endpoint.map { tenants.contains(String(decoding: $0.tenant, as: UTF8.self)) } ?? false
        }
        // Whichever node hears of the suspension first, a cut has the same cause.
        _ = endClients(Self.disconnected) { $0.hasResponded && isMeant($0.request.target.endpoint) }
        _ = endClients(TenantTable.suspended(status: 403)) { isMeant($0.request.target.endpoint) }
        _ = endAgents(.disconnected) { endpoint, _, _ in isMeant(endpoint) }
    }

    /// Ends what runs with revoked tokens.
    func endRevoked() {
        let revoked = authentications.revoked
        if revoked.isEmpty { return }
        recheckLogins()
        _ = endClients(Self.revoked) { connection in
            let request = connection.request
            let accessToken = request.visit?.accessToken?.claims.identity.digests
            if let accessToken, revoked.contains(accessToken, tenant: request.target.endpoint?.tenant ?? []) { return true }
            return request.token.map { revoked.contains($0.permission.identity.digests, tenant: $0.permission.tenant) } ?? false
                || request.visit?.visitor?.isRevoked(revoked, tenant: request.target.endpoint?.tenant ?? []) == true
        }
        _ = endAgents(.revoked) { endpoint, _, token in revoked.contains(token, tenant: endpoint.tenant) }
    }

    /// Ends what the users of these invites may no longer do.
    func recheck(invites: Set<UInt64>) {
        if invites.isEmpty { return }
        _ = endClients(Self.withdrawn) { connection in
            guard let permission = connection.request.token?.permission, permission.tenant.isEmpty,
                invites.contains(permission.identity.digests.id),
                let endpoint = connection.request.target.endpoint
            else { return false }
            return !authentications.userPermits(permission.identity.digests, at: authentications.proxy) { user in
                guard let tenant = connection.request.target.tenant else { return user.reachable?.permits(endpoint.bytes) == true }
                return user.tenantReach.permits(endpoint.ownBytes, ofTenant: tenant.ownerID)
            }
        }
        _ = endAgents(.disconnected) { endpoint, _, token in invites.contains(token.id) && !authentications.mayServe(endpoint, token) }
    }

    /// Ends what runs with a session that has ended, or that no longer counts as a user's token.
    func recheckLogins() {
        if authentications.visitors.login == nil { return }
        _ = endClients(Self.forbidden) { connection in
            let request = connection.request
            if request.userLogin?.isStillValid(at: request.target, authentications) == false { return true }
            return request.visit?.visitor?.hasEnded(in: authentications.users) == true
        }
    }

    /// Ends the requests for hosts that belonged to nobody, and that a new user or fleet has got.
    func recheckFreeHosts(_ places: HostPlaces) {
        _ = endClients(Self.forbidden) { connection in
            let target = connection.request.target
            guard !target.isOwnedHost, let endpoint = target.endpoint else { return false }
            return !places.stillLeads(target.host, wasOwned: false, to: endpoint.name)
        }
    }

    /// Ends the clients and agents that the current tenants and rules would refuse.
    func recheck(_ port: ProxyPort) {
        _ = endClients(Self.forbidden) { !$0.request.isStillPermitted(port) }
        for stream in connections.streams.values where stream.evadesAddressList || stream.isAtForbiddenAgent {
            _ = stream.revoke(Self.forbidden)
        }
        let tenants = authentications.tenants
        let checksPort = tenants.hasUsers && !port.entrances.rules(.upstream).access.isOpen
        if tenants.isEmpty, !tenants.hasUsers { return }
        var refused: Set<UInt64> = []
        for tunnel in tunnels.open {
            if authentications.lacksClaim(tunnel) { refused.insert(tunnel.number) }
            let access = tunnel.endpoint.tenant.isEmpty ? nil : tenants.named(NameSearch.tenant(tunnel.endpoint.name))?.access
            guard checksPort || access?.isOpen == false, let address = SocketAddress(text: tunnel.origin.address)?.ip else { continue }
            let isShutOut = checksPort && !port.entrances.mayConnect(.upstream, PeerAddress(ip: address, port: 0))
            if isShutOut || access?.admits(address) == false { refused.insert(tunnel.number) }
        }
        if !refused.isEmpty { _ = endAgents(.disconnected) { _, agent, _ in refused.contains(agent) } }
    }

    /// Ends every connection that came in at these ports.
    func endAll(at ports: ClientAuthorities.Ports) {
        if ports.kinds.isEmpty, ports.numbers.isEmpty { return }
        _ = endClients(Self.forbidden) { $0.request.localPort.map(ports.numbers.contains) ?? ports.kinds.contains(.proxy) }
        for connection in connections.all where ports.kinds.contains(connection.listener) && !connection.isRelayed { connection.drop() }
        if ports.kinds.contains(.proxy) { for client in Array(connections.http2.values) { client.goAway() } }
        if ports.kinds.contains(.upstream) { _ = endAgents(.disconnected) { _, _, _ in true } }
    }

    /// Asks agents whose token was signed with a removed key to come back with another one. Those that don't are disconnected a little later.
    func keysChanged() {
        for tunnel in Array(tunnels.open) where tunnel.token.digests.key != 0 {
            tunnel.keyIsKnown(authentications.hasKey(tunnel.token.digests.key, of: tunnel.endpoint.tenant))
        }
        for endpoint in routes.endpointsWithData {
            endDataConnections(of: endpoint) { _, token in token.key != 0 && !authentications.hasKey(token.key, of: endpoint.tenant) }
        }
    }

    /// Carries out the order.
    func end(_ order: DisconnectOrder) -> Count {
        func isMeant(_ endpoint: Endpoint) -> Bool {
            (order.tenant.isEmpty || order.tenant.utf8.elementsEqual(endpoint.tenant))
                && (order.endpoint == 0 || order.endpoint == TokenDigest.endpoint(endpoint.ownBytes))
        }
        func isMeant(_ token: TokenDigests) -> Bool {
            if order.needsCredential, token.isEmpty { return false }
            return (order.subject == 0 || order.subject == token.subject) && (order.id == 0 || order.id == token.id)
        }
        var count = Count()
        // An agent's clients end with it.
        if order.agent.isEmpty {
            count.clients = endClients(Self.disconnected) { connection in
                let request = connection.request
                var others = request.origin.needsAdmission ? request.visit?.visitor?.digests ?? [] : []
                if let permission = request.token?.permission { others.append(permission.identity.digests) }
                return [request.target.endpoint, request.target.serving].contains { $0.map(isMeant) ?? false }
                    && (isMeant(request.identity?.digests ?? TokenDigests()) || others.contains(where: isMeant))
            }
        }
        count.agents = endAgents(.disconnected) { endpoint, agent, token in
            isMeant(endpoint) && isMeant(token) && (order.agent.isEmpty || order.agent == AgentTable.text(agent))
        }
        return count
    }

    // MARK: Steps

    /// Ends requests and connections of clients. What siblings relay ends at the client's worker, and so does what other nodes send.
    private func endClients(_ error: HTTPError, where isMeant: (any EndpointClient) -> Bool) -> Int {
        var count = 0
        for connection in connections.clients where !connection.request.origin.isRelayed && isMeant(connection) {
            if connection.revoke(error) { count += 1 }
        }
        return count
    }

    /// Ends agents: their sessions, their data connections, and what these carry. Returns the number of sessions.
    private func endAgents(_ end: TunnelEnd, where isMeant: (Endpoint, _ agent: UInt64, TokenDigests) -> Bool) -> Int {
        var count = 0
        for tunnel in Array(tunnels.open) where isMeant(tunnel.endpoint, tunnel.number, tunnel.token.digests) {
            count += 1
            tunnel.close(for: end)
        }
        for endpoint in routes.endpointsWithData { endDataConnections(of: endpoint) { isMeant(endpoint, $0, $1) } }
        for client in connections.clients {
            guard let agent = client.router.route.servedBy, let endpoint = client.request.target.serving else { continue }
            if isMeant(endpoint, agent.number, agent.token) { _ = client.revoke(Self.disconnected) }
        }
        return count
    }

    /// Closes data connections that wait, and takes no more of their agents.
    private func endDataConnections(of endpoint: Endpoint, where isMeant: (_ agent: UInt64, TokenDigests) -> Bool) {
        let agents = endpoint.data?.agents.filter { isMeant(DataUpstream.number(of: $0.id), $0.token) } ?? []
        for agent in agents { data.agentLeft(endpoint.name, agent.id, tellsSiblings: false) }
    }
}
