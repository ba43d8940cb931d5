// Warns about a rule whose `match` is a host's name. Other gateways expect that, but Piko compares it with the names of endpoints.

internal import PikoBase
internal import PikoConfig
internal import PikoText

/// Knows the endpoint that each host of a configuration leads to.
struct HostPatternWarnings {
    private let routes: [HostRoute]
    private let publicHosts: [(host: PublicHost, prefix: String)]

    /// The hosts that a tenant's rules could mean. Without a tenant: those of the operator's rules.
    private init(_ config: ServerConfig, tenant: TenantConfig?) {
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

    /// One warning for each such rule. `key`: what messages call the list.
    static func warnings(_ config: ServerConfig, tenant: TenantConfig?, key: String) -> [ConfigWarning] {
        let dotted = (tenant?.endpoints ?? config.rules.endpoints).enumerated().filter { $1.match.contains(".") }
        guard !dotted.isEmpty else { return [] }
        let hosts = HostPatternWarnings(config, tenant: tenant)
        return dotted.compactMap { index, rule in
            guard let endpoint = hosts.endpoint(meantBy: rule.match) else { return nil }
            return ConfigWarning(
                key: "\(key).\(index)",
                message: "\"\(rule.match)\" is a host, but match takes an endpoint's name, so the rule doesn't apply; use \"\(endpoint)\"")
        }
    }

    /// An endpoint that the pattern misses, although it names one of its hosts. The host may have a port, a path or a tenant with it.
    private func endpoint(meantBy match: String) -> String? {
        let pattern = EndpointPattern(match)
        for part in match.lowercased().split(separator: "/") where part.contains(".") {
            var host = String(part.prefix { $0 != ":" })
            if host.hasSuffix(".") { host.removeLast() }
            let (hosts, wildcard) = (EndpointPattern(host), Wildcard.oneLabel(covering: host))
            let routed = routes.filter { $0.host == wildcard || (host.contains("*") ? hosts.matches($0.host) : $0.host == host) }
            let named = routed.isEmpty ? publicHosts.compactMap { known in known.host.endpoint(of: host).map { known.prefix + $0 } } : []
            if let missed = (routed.map(\.endpointID) + named).first(where: { !pattern.matches($0) }) { return missed }
        }
        return nil
    }
}
