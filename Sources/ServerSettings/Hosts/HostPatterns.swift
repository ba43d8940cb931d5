// Finds a rule whose `match` is a host's name. Other gateways expect that, but Piko compares it with the names of endpoints.

internal import PikoBase
package import PikoConfig
internal import PikoText

/// Knows the endpoint that each host of a configuration leads to.
package struct HostPatterns {
    private let routes: [HostRoute]
    private let publicHosts: [(host: PublicHost, prefix: String)]

    /// The hosts that a tenant's rules could mean. Without a tenant: those of the operator's rules.
    package init(_ config: ServerConfig, tenant: TenantConfig?) {
        var routes = config.proxy.routes
        if let tenant {
            let prefix = tenant.id + "/"
            routes = routes.filter { $0.endpointID.hasPrefix(prefix) }
            for index in routes.indices { routes[index].endpointID.removeFirst(prefix.count) }
        }
        var hosts = [(host: PublicHost(url: config.proxy.publicURL), prefix: "")]
        for owner in tenant.map({ [$0] }) ?? config.upstream.tenants {
            let prefix = tenant == nil ? owner.id + "/" : ""
            for var route in owner.routes {
                route.endpointID = prefix + route.endpointID
                routes.append(route)
            }
            hosts += ([owner.publicURL] + owner.domains.map { "https://*.\($0)" }).map { (PublicHost(url: $0), prefix) }
        }
        self.routes = routes
        publicHosts = hosts
    }

    package static func advice(for pattern: String, endpoint: String) -> String {
        "\"\(pattern)\" is a host, but a pattern takes an endpoint's name; use \"\(endpoint)\""
    }

    /// One line for each such rule in the operator's list and the tenants' lists.
    package static func all(in config: ServerConfig) -> [String] {
        let ofTenants = config.upstream.tenants.flatMap { mistakes(config, tenant: $0, prefix: "upstream.tenants.\($0.id).") }
        return mistakes(config, tenant: nil, prefix: "") + ofTenants
    }

    /// Throws if a tenant's list, or else the operator's, has such a rule that `former` lacks.
    package static func check(_ config: ServerConfig, tenant: TenantConfig?, after former: [EndpointRule], prefix: String = "")
        throws(ConfigError)
    {
        if let first = mistakes(config, tenant: tenant, prefix: prefix, except: Set(former.map(\.match))).first { throw ConfigError(first) }
    }

    /// The same for the lists of a server's settings. Tenants' files and stored tenants are checked when they change.
    package static func check(_ config: ServerConfig, after former: ServerConfig) throws(ConfigError) {
        try check(config, tenant: nil, after: former.rules.endpoints)
        for (index, tenant) in config.upstream.tenants.enumerated() where tenant.source == .file && !tenant.isFromFile {
            let before = former.upstream.tenants.first { $0.id == tenant.id }
            try check(config, tenant: tenant, after: before?.endpoints ?? [], prefix: "upstream.tenants.\(index).")
        }
    }

    /// `prefix`: what stands before the list's key in messages.
    private static func mistakes(_ config: ServerConfig, tenant: TenantConfig?, prefix: String, except known: Set<String> = []) -> [String]
    {
        let rules = tenant?.endpoints ?? config.rules.endpoints
        let dotted = rules.enumerated().filter { $1.match.contains(".") && !known.contains($1.match) }
        guard !dotted.isEmpty else { return [] }
        let hosts = HostPatterns(config, tenant: tenant)
        return dotted.compactMap { index, rule in
            hosts.endpoint(meantBy: rule.match).map { "\(prefix)\(rules.key).\(index): \(advice(for: rule.match, endpoint: $0))" }
        }
    }

    /// An endpoint that the pattern misses, although it names one of its hosts. The host may have a port, a path or a tenant with it.
    package func endpoint(meantBy match: String) -> String? {
        let pattern = EndpointPattern(match)
        for part in match.lowercased().split(separator: "/") where part.contains(".") {
            var host = String(part.prefix { $0 != ":" })
            if host.hasSuffix(".") { host.removeLast() }
            let (hosts, wildcard) = (EndpointPattern(host), Wildcard.oneLabel(covering: host))
            // The name of an Ingress's endpoint ends with its host, so the route of a wildcard may cover that name.
            let isIngress = IngressEndpoint(host) != nil
            let routed = routes.filter {
                $0.host == wildcard && !isIngress || (host.contains("*") ? hosts.matches($0.host) : $0.host == host)
            }
            let named = routed.isEmpty ? publicHosts.compactMap { known in known.host.endpoint(of: host).map { known.prefix + $0 } } : []
            if let missed = (routed.map(\.endpointID) + named).first(where: { !pattern.matches($0) }) { return missed }
        }
        return nil
    }
}
