// Rules that concern several routes. A host has one owner, the operator or one tenant: two tenants on one host could read each other's
// cookies.

internal import PikoBase

/// The owners of routed hosts.
struct HostOwners {
    static let operatorRoutesMax = 16_384
    static let tenantRoutesMax = 64

    /// The tenant of each host; empty for the operator.
    private var hosts: [String: String] = [:]
    /// The tenants that route a host directly below a domain.
    private var parents: [String: Set<String>] = [:]
    /// The tenant of each domain.
    private var domains: [String: String] = [:]

    init(_ routes: [HostRoute]) {
        for route in routes { hosts[route.host] = "" }
    }

    /// Checks the operator's routes and those of all tenants.
    static func validate(_ config: ServerConfig) throws(ConfigError) {
        try validate(config.proxy.routes, "proxy.routes", countMax: operatorRoutesMax)
        var owners = HostOwners(config.proxy.routes)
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
        for route in tenant.routes {
            if let owner = hosts[route.host] {
                return "routes: \(owner.isEmpty ? "proxy.routes" : "tenant \"\(owner)\"") has the host \"\(route.host)\"; remove it from one"
            }
            if let owner = domains[DomainName.parent(route.host)] {
                return "routes: \"\(route.host)\" is in a domain of tenant \"\(owner)\"; choose another host"
            }
        }
        for domain in parents.isEmpty ? [] : tenant.domains {
            guard let owner = parents[domain.lowercased()]?.min() else { continue }
            return "domains: tenant \"\(owner)\" has a route in \"\(domain)\"; remove the route or the domain"
        }
        return nil
    }

    mutating func add(_ tenant: TenantConfig) {
        for route in tenant.routes {
            hosts[route.host] = tenant.id
            parents[DomainName.parent(route.host), default: []].insert(tenant.id)
        }
        for domain in tenant.domains { domains[domain.lowercased()] = tenant.id }
    }
}
