// The one table of who owns a host, a port or an endpoint: the server itself, the operator, a tenant, a user or a fleet. `check`, tenants'
// files, invites and claims all ask it.
// Two tenants on one host could read each other's cookies. A tenant also can't have a name by which clients reach other tenants.

public import PikoBase
import PikoConfig

/// The owners of hosts and domains. An owner is a tenant's name, or empty for the operator.
public struct HostOwners {
    static let operatorRoutesMax = 16_384
    static let tenantRoutesMax = 64

    /// A domain in which the first label of a host selects an endpoint.
    private struct Domain {
        /// The first owner that named it.
        let owner: String
        /// Whether its deeper hosts belong to that owner alone.
        var isExclusive: Bool
    }

    private let own: OwnHosts
    private let agentHost: String
    private let serverDomain: String
    /// The owner of each routed host or wildcard.
    private var routes: [String: String] = [:]
    /// The endpoint of each host's or wildcard's route for all paths.
    private var endpoints: [String: String] = [:]
    /// For each host of a tenant's route, and for its parent, all such tenants.
    private var routers: [String: Set<String>] = [:]
    private var domains: [String: Domain] = [:]
    /// The hosts of public URLs without a "*".
    private var publicHosts: Set<String> = []
    /// The tenants that may claim each host pattern and range of ports.
    private var tenantHosts: [String: String] = [:]
    private var tenantPorts: [(ports: ClosedRange<UInt16>, tenant: String)] = []
    public private(set) var operatorEndpoints = OperatorEndpoints()
    /// The tenant whose domain is the one in which endpoints without a tenant would be.
    private var tenantOfUsualDomain: String?
    public var held = HeldNames()

    /// The names of the operator and of all tenants.
    public init(_ config: ServerConfig) {
        self.init(operatorOf: config)
        operatorEndpoints = OperatorEndpoints(config)
        let usual = PublicHost(url: config.proxy.publicURL).domain
        for tenant in config.upstream.tenants {
            add(tenant)
            let scope = tenant.claims.scope
            for pattern in scope.hosts { tenantHosts[pattern] = tenant.id }
            tenantPorts += scope.ports.map { ($0, tenant.id) }
            if tenant.domains.contains(where: { $0.lowercased() == usual }) { tenantOfUsualDomain = tenant.id }
        }
    }

    /// The same, and the recorded names of the tenants that the configuration lacks.
    package init(_ config: ServerConfig, recorded: NameOwners) {
        self.init(config)
        let present = Set(config.upstream.tenants.map(\.id))
        // Domains come before public URLs, which other tenants may share.
        let absent = recorded.tenants.filter { !present.contains($0.value) }.sorted { $0.key.kind == .domain && $1.key.kind != .domain }
        for (name, tenant) in absent {
            switch name.kind {
            case .domain, .url: add(domain: name.text, of: tenant, isExclusive: true)
            case .route where routes[name.text] == nil && own.key(of: name.text) == nil:
                routes[name.text] = tenant
                add(router: tenant, of: name.text)
            case .route, .tenant: break
            }
        }
    }

    private init(operatorOf config: ServerConfig) {
        (own, agentHost, serverDomain) = (OwnHosts(config), config.agentHost, config.server.domain)
        add(config.proxy.routes, url: config.proxy.publicURL, of: "")
    }

    mutating func add(_ tenant: TenantConfig) {
        add(tenant.routes, url: tenant.publicURL, of: tenant.id)
        for host in tenant.routes.map(\.host) { add(router: tenant.id, of: host) }
        for domain in tenant.domains { add(domain: domain.lowercased(), of: tenant.id, isExclusive: true) }
    }

    private mutating func add(router tenant: String, of host: String) {
        for name in [host, DomainName.parent(host)] { routers[name, default: []].insert(tenant) }
    }

    private mutating func add(_ list: [HostRoute], url: String, of owner: String) {
        for route in list {
            routes[route.host] = owner
            if route.path.isEmpty { endpoints[route.host] = (owner.isEmpty ? "" : owner + "/") + route.endpointID }
        }
        let host = PublicHost(url: url)
        if let domain = host.domain {
            add(domain: domain, of: owner, isExclusive: host.startsWithEndpoint)
        } else {
            publicHosts.insert(host.name)
        }
    }

    private mutating func add(domain name: String, of owner: String, isExclusive: Bool) {
        var domain = domains[name] ?? Domain(owner: owner, isExclusive: true)
        if domain.owner != owner || !isExclusive { domain.isExclusive = false }
        domains[name] = domain
    }

    // MARK: Users

    /// Why a new user can't have the name, or nil.
    public func use(ofName name: String) -> String? {
        if held.fleets.contains(name) { return "a fleet has devices named \(name)-*" }
        return operatorEndpoints.uses[name] ?? tenantOfUsualDomain.map { "tenant \"\($0)\" has the server's domain" }
    }

    /// Who else has the host or port, or nil. A route to one of the user's own endpoints takes nothing.
    public func rival(of user: String, for name: ClaimName) -> String? {
        let owner = held.user(of: name)
        if let owner, owner != user { return "the user \(owner)" }
        if owner == nil, let tenant = tenant(thatMayClaim: name) { return "the tenant \(tenant)" }
        guard case .host(let host) = name, let reason = reservation(of: host, against: user, of: "") else { return nil }
        guard reason == .routed else { return "the server or a tenant" }
        return (endpoints[host] ?? endpoints["*." + DomainName.parent(host)]).flatMap(HeldNames.firstWord) == user ? nil : "a route"
    }

    private func tenant(thatMayClaim name: ClaimName) -> String? {
        if let port = name.number { return tenantPorts.first { $0.ports.contains(port) }?.tenant }
        return tenantHosts[name.text] ?? HeldNames.domains(of: name.text).dropFirst().compactMap { tenantHosts["*." + $0] }.first
    }

    // MARK: Claims

    /// Whether the name is set aside for a user or a tenant that does not have the endpoint.
    public func isSetAside(_ name: ClaimName, against endpoint: String) -> Bool {
        let word = HeldNames.firstWord(of: endpoint)
        return held.user(of: name).map { $0 != word } ?? (word != nil && tenant(thatMayClaim: name) != nil)
    }

    /// Why an agent of the endpoint can't claim the host, or nil. The nearest domain above the host decides.
    public func reservation(of host: String, against endpoint: String, of tenant: String) -> ClaimRefusal.Reason? {
        if own.key(of: host) != nil || publicHosts.contains(host) { return .reserved }
        // A claim that agrees with the route takes nothing. An Ingress always claims its host, and needs a route for the operator's login.
        if routes[host] != nil { return endpoints[host].map(ExactName.init) == ExactName(endpoint) ? nil : .routed }
        let wildcard = "*." + DomainName.parent(host)
        if routes[wildcard] != nil {
            guard let ingress = IngressEndpoint(endpoint), ingress.host == host else { return .routed }
            // The route already gives the host to this controller, so it is nobody's usual name, even in a reserved domain.
            return ingress.wildcard == endpoints[wildcard] ? nil : .routed
        }
        var (name, depth) = (host, 0)
        while !name.isEmpty {
            if name == serverDomain { return .reserved }
            // Not even its own usual name: clients may use that host with x-piko-endpoint, and a claim would override the header.
            if let domain = domains[name] {
                return domain.isExclusive && domain.owner == tenant && !tenant.isEmpty && depth != 1 ? nil : .reserved
            }
            (name, depth) = (DomainName.parent(name), depth + 1)
        }
        return nil
    }

    // MARK: Routes

    /// Checks the operator's routes and those of all tenants.
    static func validate(_ config: ServerConfig) throws(ConfigError) {
        try validate(config.proxy.routes, "proxy.routes", countMax: operatorRoutesMax)
        var owners = HostOwners(operatorOf: config)
        let hasTenants = config.servesOnlyTenants
        for (index, route) in config.proxy.routes.enumerated() {
            if route.host == owners.agentHost { throw ConfigError("proxy.routes.\(index): \(owners.takenByAgents)") }
            if hasTenants, !route.endpointID.contains("/") {
                throw ConfigError("proxy.routes.\(index): every agent belongs to a tenant; write TENANT/\(route.endpointID)")
            }
        }
        for (index, tenant) in config.upstream.tenants.enumerated() {
            if let conflict = owners.conflict(of: tenant) { throw ConfigError("upstream.tenants.\(index).\(conflict)") }
            owners.add(tenant)
        }
    }

    /// Checks one list.
    static func validate(_ routes: [HostRoute], _ key: String, countMax: Int) throws(ConfigError) {
        if routes.count > countMax { throw ConfigError("\(key): has more than \(countMax) routes; use wildcards, or remove some") }
        var seen: Set<[UInt8]> = []
        for (index, route) in routes.enumerated() where !seen.insert(Array((route.host + route.path).utf8)).inserted {
            throw ConfigError("\(key).\(index): \"\(route.host)\(route.path)\" has two routes; remove one")
        }
    }

    /// The key and the reason if the tenant's hosts or domains collide with those of another owner.
    func conflict(of tenant: TenantConfig) -> String? {
        for host in tenant.routes.map(\.host) {
            if host == agentHost { return "routes: \(takenByAgents)" }
            if let owner = routes[host], owner != tenant.id {
                let name = owner.isEmpty ? "proxy.routes" : "tenant \"\(owner)\""
                return "routes: \(name) has the host \"\(host)\"; remove it from one"
            }
            if let owner = (owners(ofDomain: host) + owners(ofDomain: DomainName.parent(host))).first(where: { $0 != tenant.id }) {
                let name = owner.isEmpty ? "proxy.public_url" : "tenant \"\(owner)\""
                return "routes: \"\(host)\" is in a domain of \(name); choose another host"
            }
        }
        for domain in routers.isEmpty ? [] : Self.domains(of: tenant) {
            guard let owner = routers[domain]?.subtracting([tenant.id]).min() else { continue }
            return "domains: tenant \"\(owner)\" has a route in \"\(domain)\"; remove the route or the domain"
        }
        return nil
    }

    /// A tenant's wildcard route counts as its domain. The operator's gives way to tenants' exact hosts.
    private func owners(ofDomain name: String) -> [String] { [domains[name]?.owner, routers["*." + name]?.min()].compactMap(\.self) }

    /// Removes the routes for the server's own names, and returns a mistake for each. 0.3.0 started with them.
    static func removeOwnHosts(from config: inout ServerConfig) -> [ToleratedError] {
        let (owners, login) = (HostOwners(operatorOf: config), config.rules.hostName)
        // The operator may route the other names. The login host answers every request itself.
        var mistakes = owners.remove(from: &config.proxy.routes, "proxy.routes") { $0 == login }
        var tenants = config.upstream.tenants
        for index in tenants.indices { mistakes += owners.remove(from: &tenants[index].routes, "upstream.tenants.\(index).routes") }
        config.upstream.tenants = tenants
        return mistakes
    }

    /// The same for one list, which messages call `key`.
    func remove(from list: inout [HostRoute], _ key: @autoclosure () -> String, where applies: (String) -> Bool = { _ in true })
        -> [ToleratedError]
    {
        var mistakes: [ToleratedError] = []
        list.removeAll { route in
            // `conflict` covers the server's domain only if a public URL names it.
            let isUsual = !serverDomain.isEmpty && domains[serverDomain] == nil && DomainName.parent(route.host) == serverDomain
            guard route.host != agentHost, applies(route.host), let setting = own.key(of: route.host) ?? (isUsual ? "server.domain" : nil)
            else { return false }
            mistakes.append(ToleratedError(key(), "\(key()): \"\(route.host)\" is the server's own name (\(setting)); choose another host"))
            return true
        }
        return mistakes
    }

    private var takenByAgents: String { "\"\(agentHost)\" is upstream.host, where only agents connect; choose another host" }

    private static func domains(of tenant: TenantConfig) -> [String] {
        let wildcards = tenant.routes.filter { $0.host.hasPrefix("*.") }.map { DomainName.parent($0.host) }
        return tenant.domains.map { $0.lowercased() } + wildcards + [PublicHost(url: tenant.publicURL).domain].compactMap(\.self)
    }
}
