// `GET /_piko/v1/status`, for `piko status`: what the request's token may use at this port, and which of those endpoints are online.
// A port without tokens has no such route, because its endpoints' names may be their only protection.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoJSON
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoText
import PikoTransport
import PikoWire

/// The route, at the proxy port and the upstream port.
final class TokenStatus {
    /// Requests in a second, of one user and of all.
    private static let rateMax = (user: 10, all: 200)
    private static let searchTarget: StaticString = "/_piko/v1/status?search="

    private let questions: OnlineQuestions
    private unowned let upstream: UpstreamPort
    private let kind: (_ endpoint: String) -> EndpointKind?
    private let claims: (_ endpoints: Set<String>) -> [String: [ClaimName]]
    private var second: UInt64 = 0
    /// Who has asked in that second, once for each request.
    private var askers: [String] = []

    init(
        _ upstream: UpstreamPort, supervisor: SupervisorLink, kind: @escaping (_ endpoint: String) -> EndpointKind?,
        claims: @escaping (_ endpoints: Set<String>) -> [String: [ClaimName]]
    ) {
        (self.upstream, self.kind, self.claims) = (upstream, kind, claims)
        questions = OnlineQuestions(upstream.context.loop, supervisor)
    }

    static func isAsked(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        guard head.method == .get else { return false }
        let target = head.originTarget
        guard target.count >= 16, bytes[target.lowerBound + 1] == UInt8(ascii: "_") else { return false }
        return equals(bytes, target, "/_piko/v1/status") || equals(bytes, target.prefix(searchTarget.utf8CodeUnitCount), searchTarget)
    }

    private static func filter(of head: borrowing Head, _ bytes: Span<UInt8>) throws(HTTPError) -> String {
        let place = head.originTarget.dropFirst(searchTarget.utf8CodeUnitCount)
        let query = String(decoding: [UInt8](copying: bytes.extracting(place)), as: UTF8.self)
        guard let filter = PercentText.decode(query), StatusFilter.problem(of: filter) == nil else {
            throw HTTPError(status: 400, reason: "search is not a part of an endpoint's name")
        }
        return filter
    }

    /// Returns true if it will answer the request.
    func answers(agent: HTTPConnection, _ bytes: Span<UInt8>, from address: IPAddress?) throws(HTTPError) -> Bool {
        guard Self.isAsked(agent.head, bytes) else { return false }
        let all = upstream.authentications
        let tenant = try all.tenants.ofAgent(agent.head, bytes, portHasKeys: all.upstream.isEnabled)
        guard let permission = try (tenant?.upstream ?? all.upstream).authenticate(agent.head, bytes, all) else { return false }
        if tenant?.access.admits(address) == false { throw TenantTable.notAllowed }
        try answer(agent, bytes, permission, tenant, from: address, isOwner: true)
        return true
    }

    /// The same for a client that has asked for the route.
    func answers(client: HTTPConnection, _ bytes: Span<UInt8>, from address: IPAddress?) throws(HTTPError) -> Bool {
        let all = upstream.authentications
        let tenant = try all.tenants.ofClient(client.head, bytes)
        guard let permission = try (tenant?.proxy ?? all.proxy).authenticate(client.head, bytes, all) else { return false }
        // The port's tokens learn nothing about a tenant here.
        let own = tenant?.proxy == nil ? nil : tenant
        if own?.proxyAccess.admits(address) == false { throw TenantTable.notAllowed }
        try answer(client, bytes, permission, own, from: address, isOwner: false)
        return true
    }

    private func answer(
        _ connection: HTTPConnection, _ bytes: Span<UInt8>, _ permission: TokenPermission, _ tenant: Tenant?, from address: IPAddress?,
        isOwner: Bool
    ) throws(HTTPError) {
        let filter = try Self.filter(of: connection.head, bytes)
        if tenant?.isSuspended == true { throw TenantTable.suspended(status: 403) }
        let prefix = String(decoding: tenant?.prefix ?? [], as: UTF8.self)
        // A tenant makes its own subjects, so it counts as one user.
        try count(prefix.isEmpty ? "\(permission.identity.digests.subject)" : prefix)
        let patterns = (permission.endpoints.names ?? ["*"]).filter { !$0.utf8.contains(EndpointName.separator) }
        let head = [UInt8](copying: bytes)
        let granted = permission.tenantReach.grants.map(\.pattern)
        let sought: [String] = patterns.map { prefix + $0 } + granted
        questions.ask(sought, filter: filter) { [unowned self, weak connection] names, aliases, isComplete in
            // The connection may serve another request by now.
            guard let connection, connection.isRouting, connection.withHeadBytes({ [UInt8](copying: $0) }) == head else { return }
            let permitted = Set(names).filter { name in
                permission.endpoints.permits(Array(name.utf8.dropFirst(prefix.utf8.count))) || reaches(name, permission, from: address)
            }
            let scope = permission.claims.scope
            let claimed = permitted.isEmpty || scope == ClaimScope() ? [:] : claims(permitted)
            let rows = permitted.sorted().map { row($0, without: prefix, alias: aliases[$0], claims: claimed[$0], isOwner: isOwner) }
            let body = JSONValue(fields: [
                "user": .string(permission.identity.subject), "expiry": permission.expiry.map { JSONValue(unsigned: $0) },
                "endpoints": JSONValue(strings: (permission.endpoints.names ?? ["*"]) + granted), "hosts": JSONValue(strings: scope.hosts),
                "ports": JSONValue(strings: scope.portTexts), "online": .array(rows), "complete": .bool(isComplete),
            ]).documentBytes
            connection.respond(status: 200, contentType: "application/json", fields: "Cache-Control: no-store\r\n", body: body.span)
        }
    }

    /// Whether a user may visit a tenant's endpoint from that address.
    private func reaches(_ name: String, _ permission: TokenPermission, from address: IPAddress?) -> Bool {
        guard let tenant = upstream.authentications.tenants.named(NameSearch.tenant(name)) else { return false }
        return tenant.proxyAccess.admits(address)
            && permission.tenantReach.permits(Array(NameSearch.ownName(name).utf8), ofTenant: tenant.ownerID)
    }

    /// A client is not told of public ports, because it could use them after its token has ended.
    private func row(_ name: String, without prefix: String, alias: String?, claims: [ClaimName]?, isOwner: Bool) -> JSONValue {
        let endpoint = upstream.routes.endpoint(named: name)
        let url = kind(name) ?? .http == .http ? upstream.publicURL(of: endpoint) : tlsURL(of: endpoint)
        let ports = isOwner ? TunnelExposure.publicPorts(of: endpoint, kind: kind(name), claims: claims ?? [], upstream.connections) : []
        return JSONValue(fields: [
            "name": .string(prefix.isEmpty ? name : endpoint.ownName), "url": url.map { .string($0) },
            "alias": alias.map { JSONValue.string(String($0.dropFirst(prefix.count))) },
            "udp": kind(name) == .udp ? .bool(true) : nil,
            "claims": claims.map { JSONValue(strings: $0.sorted().map(\.text)) },
            "public_ports": ports.isEmpty ? nil : JSONValue(strings: ports),
        ])
    }

    private func tlsURL(of endpoint: Endpoint) -> String? {
        guard kind(endpoint.name) == .tls else { return nil }
        return TunnelExposure(endpoint, offer: EndpointOffer(kind: .tls), upstream.connections)?.publicTLSURL
    }

    private func count(_ user: String) throws(HTTPError) {
        let now = upstream.context.loop.now.nanoseconds / 1_000_000_000
        if now != second { (second, askers) = (now, []) }
        guard askers.count < Self.rateMax.all, askers.count(where: { $0 == user }) < Self.rateMax.user else {
            upstream.telemetry.refusedByQuota(.refusedQuotaRequests)
            throw HTTPError(status: 429, reason: "too many requests", cause: .requestLimit)
        }
        askers.append(user)
    }
}
