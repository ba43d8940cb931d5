// The rows of `HostOwners` that come from stored state: users, fleets, and the hosts that agents have claimed.
//
// A user or a fleet owns every endpoint whose first word is its name. A user also owns each exact host and single port that it may claim.
// Wildcards and ranges belong to nobody, and the first claim in them wins.

public import PikoBase

/// The names that records and claims hold.
public struct HeldNames: Sendable {
    public private(set) var users: Set<String> = []
    /// The first words of devices' names.
    public var fleets: Set<String> = []
    /// Both sides of a partition may have granted a name. The user who was created first keeps it.
    private var grants: [ClaimName: [(created: UInt64, user: String)]] = [:]
    /// For each domain, the users' hosts in it.
    private var hostsInDomain: [String: Set<String>] = [:]
    /// The claims that a route for a host or a wildcard would cover.
    private var claims: [String: [(host: String, tenant: String)]] = [:]

    public init() {}

    /// The name of the user or fleet that would own an endpoint. Nil for a tenant's endpoint.
    public static func firstWord(of endpoint: String) -> String? {
        if endpoint.utf8.contains(UInt8(ascii: "/")) { return nil }
        return String(decoding: endpoint.utf8.prefix { $0 != UInt8(ascii: "-") }, as: UTF8.self).lowercased()
    }

    /// The names that a scope makes its user's own.
    public static func exactNames(in scope: ClaimScope) -> [ClaimName] {
        scope.hosts.filter { !$0.hasPrefix("*") }.map(ClaimName.host) + scope.ports.filter { $0.count == 1 }.map { .port($0.lowerBound) }
    }

    /// The host and every domain above it.
    static func domains(of host: String) -> some Sequence<String> { sequence(first: host) { DomainName.parent($0) }.prefix { !$0.isEmpty } }

    public mutating func add(user: String, _ scope: ClaimScope, created: UInt64) {
        users.insert(user)
        for name in Self.exactNames(in: scope) {
            grants[name, default: []].append((created, user))
            if case .host(let host) = name { for domain in Self.domains(of: host) { hostsInDomain[domain, default: []].insert(host) } }
        }
    }

    public mutating func remove(user: String, _ scope: ClaimScope) {
        users.remove(user)
        for name in Self.exactNames(in: scope) {
            let others = (grants[name] ?? []).filter { $0.user != user }
            grants[name] = others.isEmpty ? nil : others
            guard others.isEmpty, case .host(let host) = name else { continue }
            for domain in Self.domains(of: host) {
                hostsInDomain[domain]?.remove(host)
                if hostsInDomain[domain]?.isEmpty == true { hostsInDomain[domain] = nil }
            }
        }
    }

    public mutating func add(claim host: String, of endpoint: String, tenant: String) {
        if let user = user(ofEndpoint: endpoint) { return add(user: user, ClaimScope(hosts: [host], ports: []), created: 0) }
        for name in [host, "*." + DomainName.parent(host)] { claims[name, default: []].append((host, tenant)) }
    }

    public func user(ofEndpoint endpoint: String) -> String? { Self.firstWord(of: endpoint).flatMap { users.contains($0) ? $0 : nil } }

    /// A granted number covers TCP and UDP.
    public func user(of name: ClaimName) -> String? {
        grants[name.number.map(ClaimName.port) ?? name]?.min { ($0.created, $0.user) < ($1.created, $1.user) }?.user
    }

    /// The users who have been granted one of the scope's names together with another user.
    public func users(sharing scope: ClaimScope) -> [String] {
        Self.exactNames(in: scope).compactMap { grants[$0] }.filter { $0.count > 1 }.joined().map(\.user)
    }

    /// Where the main file covers a user's names. `check` and a reload refuse these.
    public func mistakes(of config: ServerConfig) -> [String] {
        if users.isEmpty { return [] }
        let tenants = config.upstream.tenants.enumerated().filter { !$1.isFromFile && $1.ownerID.isEmpty }
        return OperatorEndpoints(config).mistakes(beside: self)
            + tenants.compactMap { index, tenant in
                overlap(with: tenant, config).map { "upstream.tenants.\(index).\($0.key): \($0.reason); remove it from one of them" }
            }
    }

    // MARK: Tenants

    private func ownership(of name: ClaimName?) -> String? {
        name.flatMap { name in user(of: name).map { "user \"\($0)\" has \"\(name.text)\"" } }
    }

    /// Who stands in the way of the tenant's route, or nil.
    func obstacle(toRoute host: String, of tenant: String) -> String? {
        if let claim = claims[host]?.first(where: { $0.tenant != tenant }) {
            return "\(claim.tenant.isEmpty ? "an agent" : "tenant \"\(claim.tenant)\"") has claimed \"\(claim.host)\""
        }
        guard host.hasPrefix("*.") else { return ownership(of: .host(host)) }
        let domain = DomainName.parent(host)
        return ownership(of: hostsInDomain[domain]?.filter { DomainName.parent($0) == domain }.min().map(ClaimName.host))
    }

    /// Who stands in the way of a tenant's domain, or nil.
    func obstacle(toDomain domain: String, _ config: ServerConfig) -> String? {
        if domain == PublicHost(url: config.proxy.publicURL).domain, let user = users.min() {
            return "user \"\(user)\" has endpoints in \"\(domain)\""
        }
        return ownership(of: hostsInDomain[domain]?.min().map(ClaimName.host))
    }

    /// The first of the tenant's keys that covers a held name, and the reason.
    public func overlap(with tenant: TenantConfig, _ config: ServerConfig) -> (key: String, reason: String)? {
        let scope = tenant.claims.scope
        let ports = scope.ports.isEmpty ? [] : grants.keys.filter { $0.isPort && scope.permits($0) }
        let reasons: [(String, [String?])] = [
            ("routes", tenant.routes.map { obstacle(toRoute: $0.host, of: tenant.id) }),
            ("domains", tenant.domains.map { obstacle(toDomain: $0.lowercased(), config) }),
            ("public_url", [PublicHost(url: tenant.publicURL).domain.flatMap { obstacle(toDomain: $0, config) }]),
            ("claims.hosts", scope.hosts.map { ownership(of: .host($0)) }), ("claims.ports", [ownership(of: ports.min())]),
        ]
        for (key, found) in reasons { for case let reason? in found { return (key, reason) } }
        return nil
    }
}
