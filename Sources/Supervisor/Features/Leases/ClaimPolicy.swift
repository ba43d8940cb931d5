// What the configuration lets agents claim: the reserved names, the ports for agents, and each tenant's cap. Pure.

import PikoBase
import PikoConfig
import PikoControl
import PikoGossip
import PikoServerSettings

/// The rules of one configuration.
struct ClaimPolicy: ClaimRules {
    /// Hosts of the server itself.
    private var own: Set<String> = []
    /// Domains whose hosts are the usual names of endpoints, each with its tenant ("" for none). Nil: several share the domain.
    private var domains: [String: String?] = [:]
    /// The hosts and wildcards of all configured routes.
    private var routed: Set<String> = []
    /// The endpoint of each wildcard's route for all paths.
    private var wildcards: [String: String] = [:]
    private var tenants: [String: (scope: ClaimScope, countMax: Int)] = [:]
    private let agentPorts: [ClosedRange<UInt16>]
    /// For each port, how many tenants have it, up to two. Empty if no tenant has ports.
    private var portTenants: [UInt8] = []

    init(_ config: ServerConfig) {
        agentPorts = config.proxy.agentPorts
        let advertised = [config.proxy.advertiseAddress, config.upstream.advertiseAddress, config.admin.advertiseAddress].map(\.host)
        let named = [config.upstream.host, config.proxy.nodeTLS.serverName, config.rules.hostName]
        own = Set((named + advertised).compactMap(ClaimName.hostName))
        reserve(routes: config.proxy.routes, prefix: "")
        reserve(url: config.proxy.publicURL, for: "")
        // The first label of these hosts selects an endpoint, whatever `public_url` says.
        if !config.server.domain.isEmpty { reserve(domain: config.server.domain, for: "") }
        for tenant in config.upstream.tenants {
            let scope = tenant.claims.scope
            tenants[tenant.id] = (scope, tenant.claims.countMax)
            reserve(routes: tenant.routes, prefix: tenant.id + "/")
            for domain in tenant.domains { reserve(domain: domain.lowercased(), for: tenant.id) }
            reserve(url: tenant.publicURL, for: tenant.id)
            if portTenants.isEmpty, !scope.ports.isEmpty { portTenants = [UInt8](repeating: 0, count: 65_536) }
            for port in Set(scope.ports.joined()) { portTenants[Int(port)] = min(2, portTenants[Int(port)] + 1) }
        }
    }

    private mutating func reserve(routes: [HostRoute], prefix: String) {
        routed.formUnion(routes.map(\.host))
        for route in routes where route.host.hasPrefix("*") && route.path.isEmpty { wildcards[route.host] = prefix + route.endpointID }
    }

    private mutating func reserve(domain: String, for tenant: String) {
        let isShared = domains[domain].map { $0 != tenant } ?? false
        domains.updateValue(isShared ? nil : tenant, forKey: domain)
    }

    /// A host with a `*` reserves the domain behind that label. Any other host reserves itself.
    private mutating func reserve(url: String, for tenant: String) {
        let host = PublicHost(url: url)
        guard let domain = host.domain else {
            own.insert(host.name)
            return
        }
        if host.startsWithEndpoint { reserve(domain: domain, for: tenant) } else { domains.updateValue(nil, forKey: domain) }
    }

    func objection(to name: ClaimName, of endpoint: String, isNew: Bool) -> ClaimRefusal.Reason? {
        let tenant = NameSearch.tenant(endpoint)
        switch name {
        case .host(let host):
            if let reason = reservation(of: host, against: endpoint) { return reason }
        case .port(let port):
            guard agentPorts.contains(where: { $0.contains(port) }) else { return .notOffered }
        }
        guard tenant.isEmpty ? tenants.isEmpty : tenants[tenant]?.scope.permits(name) == true else { return .tenant }
        // A mistake in one tenant's file must not close another tenant's port, so an overlap only stops new claims.
        if isNew, case .port(let port) = name, !portTenants.isEmpty, portTenants[Int(port)] > 1 { return .sharedPort }
        return nil
    }

    /// Why the host belongs to someone else by configuration, or nil. The nearest reserved domain above it decides.
    func reservation(of host: String, against endpoint: String) -> ClaimRefusal.Reason? {
        let labels = host.parts(between: ".")
        if own.contains(host) { return .reserved }
        if routed.contains(host) { return .routed }
        let wildcard = (["*"] + labels.dropFirst()).joined(separator: ".")
        if routed.contains(wildcard) {
            guard let ingress = IngressEndpoint(endpoint), ingress.host == host else { return .routed }
            // The route already gives the host to this controller, so it is nobody's usual name, even in a reserved domain.
            return ingress.wildcard == wildcards[wildcard] ? nil : .routed
        }
        let tenant = NameSearch.tenant(endpoint)
        for depth in labels.indices {
            guard let owner = domains[labels[depth...].joined(separator: ".")] else { continue }
            // Not even its own usual name: clients may use that host with x-piko-endpoint, and a claim would override the header.
            return owner == tenant && !tenant.isEmpty && depth != 1 ? nil : .reserved
        }
        return nil
    }

    func ports(of endpoint: String) -> [ClosedRange<UInt16>] {
        let tenant = NameSearch.tenant(endpoint)
        return tenant.isEmpty ? agentPorts : tenants[tenant]?.scope.ports ?? []
    }

    func countMax(of endpoint: String) -> Int { tenants[NameSearch.tenant(endpoint)]?.countMax ?? .max }

    /// Where workers send the traffic for a lease, or nil if the lease has no say. A host that its owner may no longer use leads to
    /// nobody: without an entry, its first label would select someone else's endpoint.
    func target(of lease: Lease) -> String? {
        guard let reason = objection(to: lease.name, of: lease.endpoint.text, isNew: false) else { return lease.endpoint.text }
        return reason == .tenant && !lease.name.isPort ? LeaseUpdate.nobody : nil
    }
}
