// Rules that concern several routes. A host has one owner, the operator or one tenant: two tenants on one host could read each other's
// cookies. A tenant also can't route a name by which clients reach other tenants.

internal import PikoBase
internal import PikoConfig

/// The owners of routed hosts.
struct HostOwners {
    static let operatorRoutesMax = 16_384
    static let tenantRoutesMax = 64

    /// The tenant of each host; empty for the operator.
    private var hosts: [String: String] = [:]
    /// For each host of a tenant's route, and for its parent, one such tenant.
    private var routers: [String: String] = [:]
    /// For each domain whose names lead to a tenant, one such tenant; empty for the domain that all share.
    private var domains: [String: String] = [:]
    private let agentHost: String

    /// Starts with the operator's names.
    init(_ config: ServerConfig) {
        agentHost = config.agentHost
        for route in config.proxy.routes { hosts[route.host] = "" }
        if let shared = PublicHost(url: config.proxy.publicURL).domain { domains[shared] = "" }
    }

    /// Checks the operator's routes and those of all tenants.
    static func validate(_ config: ServerConfig) throws(ConfigError) {
        try validate(config.proxy.routes, "proxy.routes", countMax: operatorRoutesMax)
        var owners = HostOwners(config)
        let hasTenants = !config.upstream.tenants.isEmpty || !config.upstream.tenantsFolder.isEmpty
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

    /// The key and the reason if the tenant's hosts or domains collide with those of an owner that was added before.
    func conflict(of tenant: TenantConfig) -> String? {
        for host in tenant.routes.map(\.host) {
            if host == agentHost { return "routes: \(takenByAgents)" }
            if let owner = hosts[host] {
                let name = owner.isEmpty ? "proxy.routes" : "tenant \"\(owner)\""
                return "routes: \(name) has the host \"\(host)\"; remove it from one"
            }
            if let owner = domains[host] ?? domains[DomainName.parent(host)] {
                let name = owner.isEmpty ? "proxy.public_url" : "tenant \"\(owner)\""
                return "routes: \"\(host)\" is in a domain of \(name); choose another host"
            }
        }
        for domain in routers.isEmpty ? [] : Self.domains(of: tenant) {
            guard let owner = routers[domain] else { continue }
            return "domains: tenant \"\(owner)\" has a route in \"\(domain)\"; remove the route or the domain"
        }
        return nil
    }

    mutating func add(_ tenant: TenantConfig) {
        for host in tenant.routes.map(\.host) {
            hosts[host] = tenant.id
            (routers[host], routers[DomainName.parent(host)]) = (tenant.id, tenant.id)
        }
        for domain in Self.domains(of: tenant) where domains[domain] == nil { domains[domain] = tenant.id }
    }

    private var takenByAgents: String { "\"\(agentHost)\" is upstream.host, where only agents connect; choose another host" }

    private static func domains(of tenant: TenantConfig) -> [String] {
        let wildcards = tenant.routes.filter { $0.host.hasPrefix("*.") }.map { DomainName.parent($0.host) }
        return tenant.domains.map { $0.lowercased() } + wildcards + [PublicHost(url: tenant.publicURL).domain].compactMap(\.self)
    }
}
