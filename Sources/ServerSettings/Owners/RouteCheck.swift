// The mistakes in routes that keep a configuration, or one tenant, from taking effect.

import PikoBase
import PikoConfig
import PikoText

/// Checks routes against each other and against the server's own names.
enum RouteCheck {
    static let operatorRoutesMax = 16_384
    static let tenantRoutesMax = 64
    /// Of the plans of one list, in their text form. Every worker holds them.
    static let planBytesMax = 4 << 20

    /// Checks the operator's routes and those of all tenants.
    static func validate(_ config: ServerConfig) throws(ConfigError) {
        try validate(config.proxy.routes, "proxy.routes", countMax: operatorRoutesMax)
        let agentHost = config.agentHost
        let hasTenants = config.servesOnlyTenants
        for (index, route) in config.proxy.routes.enumerated() {
            if route.host == agentHost { throw ConfigError("proxy.routes.\(index): \(takenByAgents(agentHost))") }
            if hasTenants, !route.endpointID.contains("/") {
                throw ConfigError("proxy.routes.\(index): every agent belongs to a tenant; write TENANT/\(route.endpointID)")
            }
        }
        guard config.upstream.tenants.contains(where: { !$0.routes.isEmpty }) else { return }
        var owners = OwnerMap(config.withoutTenants)
        for (index, tenant) in config.upstream.tenants.map(Owner.init).enumerated() {
            if let conflict = conflict(of: tenant, in: owners) { throw ConfigError("upstream.tenants.\(index).\(conflict)") }
            owners.configured.insert(tenant)
        }
    }

    /// Checks one list.
    static func validate(_ routes: [HostRoute], _ key: String, countMax: Int) throws(ConfigError) {
        if routes.count > countMax { throw ConfigError("\(key): has more than \(countMax) routes; use wildcards, or remove some") }
        var seen: Set<[UInt8]> = []
        for (index, route) in routes.enumerated() where !seen.insert(Array((route.host + route.path).utf8)).inserted {
            throw ConfigError("\(key).\(index): \"\(route.host)\(route.path)\" has two routes; remove one")
        }
        if routes.reduce(0, { $0 + $1.plan.query.utf8.count }) > planBytesMax {
            throw ConfigError("\(key): its pages and other optional keys take more than \(planBytesMax >> 20) MiB; shorten or remove some")
        }
        guard routes.contains(where: { !$0.plan.redirect.isEmpty }) else { return }
        let (hosts, places) = (Set(routes.map(\.host)), Set(routes.map { $0.host + $0.path }))
        for (index, route) in routes.enumerated() {
            guard RedirectTarget(route.plan.redirect)?.returns(to: route, hosts: hosts, places: places) == true else { continue }
            let cure = "choose another target, or give that one a route of its own"
            throw ConfigError("\(key).\(index): the redirect to \"\(route.plan.redirect)\" leads back to this route; \(cure)")
        }
    }

    /// The key and the reason if a tenant's route and another owner would both get a host. A tenant's wildcard route counts as its domain.
    /// The operator's gives way to tenants' exact hosts.
    static func conflict(of tenant: Owner, in owners: OwnerMap) -> String? {
        func isOthersRoute(_ other: Holding) -> Bool { other.kind == .route && other.owner != .operator && other.owner != tenant.name }
        func competitor(inDomain name: String) -> Holding? {
            if let first = owners.domains(at: name).first, first.owner != tenant.name { return first }
            return owners.configured["*." + name].first(where: isOthersRoute)
        }
        for route in tenant.hosts where route.kind == .route {
            let host = route.name
            if host == owners.server.agentHost { return "routes: \(takenByAgents(host))" }
            if let other = owners.routes(named: host).first?.owner, other != tenant.name {
                return "routes: \(other == .operator ? "proxy.routes" : other.phrase) has the host \"\(host)\"; remove it from one"
            }
            if let other = (competitor(inDomain: host) ?? competitor(inDomain: DomainName.parent(host)))?.owner {
                return
                    "routes: \"\(host)\" is in a domain of \(other == .operator ? "proxy.public_url" : other.phrase); choose another host"
            }
        }
        for holding in tenant.hosts where holding.isWildcard && holding.kind != .grant {
            // No tenant has a route in the operator's domain, which thousands may share.
            if holding.kind == .publicURL, Wildcard.base(of: holding.name) == owners.server.usual.domain { continue }
            let domain = Wildcard.base(of: holding.name)
            let routers = ([domain] + owners.configured.names(in: domain)).compactMap { owners.configured[$0].first(where: isOthersRoute) }
            guard let other = routers.map(\.owner).min() else { continue }
            return "domains: \(other.phrase) has a route in \"\(domain)\"; remove the route or the domain"
        }
        return nil
    }

    /// Removes the routes for the server's own names, and returns a mistake for each. A stored file may have them.
    static func removeOwnHosts(from config: inout ServerConfig) -> [ToleratedError] {
        let own = OwnHosts(config)
        // The operator may route the other names.
        var mistakes = remove(own, from: &config.proxy.routes, "proxy.routes", where: own.answersItself)
        var tenants = config.upstream.tenants
        for index in tenants.indices { mistakes += remove(own, from: &tenants[index].routes, "upstream.tenants.\(index).routes") }
        config.upstream.tenants = tenants
        return mistakes
    }

    /// The same for one list, which messages call `key`.
    static func remove(
        _ own: OwnHosts, from list: inout [HostRoute], _ key: @autoclosure () -> String, where applies: (String) -> Bool = { _ in true }
    ) -> [ToleratedError] {
        var mistakes: [ToleratedError] = []
        list.removeAll { route in
            guard route.host != own.agentHost, applies(route.host) else { return false }
            // `conflict` covers the server's domain only if a public URL names it.
            let isUsual = own.hasDomain && own.usual.domain != own.domain && DomainName.parent(route.host) == own.domain
            guard let setting = own.key(of: route.host) ?? (isUsual ? "server.domain" : nil) else { return false }
            mistakes.append(ToleratedError(key(), "\(key()): \"\(route.host)\" is the server's own name (\(setting)); choose another host"))
            return true
        }
        return mistakes
    }

    private static func takenByAgents(_ host: String) -> String {
        "\"\(host)\" is upstream.host, where only agents connect; choose another host"
    }
}
