// The rows of `HostOwners` for the endpoints that the configuration names. A new user of such a name would get the operator's traffic.

/// The endpoints of routes, ports and rules, by their first word.
public struct OperatorEndpoints: Sendable {
    /// For each word, one setting that uses it.
    public private(set) var uses: [String: String] = [:]
    /// Such a service sees the requests for other endpoints and decides on them, so no user may ever have one.
    public private(set) var authServices: [String: [String]] = [:]

    init() {}

    public init(_ config: ServerConfig) {
        func add(_ endpoint: String, _ use: @autoclosure () -> String) {
            if let word = HeldNames.firstWord(of: endpoint), !word.isEmpty { uses[word] = use() }
        }
        for route in config.proxy.routes { add(route.endpointID, "proxy.routes leads to \"\(route.endpointID)\"") }
        for port in config.proxy.ports { add(port.endpointID, "proxy.ports leads to \"\(port.endpointID)\"") }
        // A rule such as "*-admin" is meant for everyone's endpoints.
        for rule in config.rules.endpoints where (rule.isGuard || !rule.requestHeaders.isEmpty) && !rule.match.contains("/") {
            add(String(rule.match.prefix { $0 != "*" }), "endpoints has a rule for \"\(rule.match)\"")
        }
        for service in Set(config.rules.endpoints.filter(\.hasForwardAuth).map(\.forwardAuth.endpointID)).sorted() {
            add(service, "the server uses \"\(service)\" for forward_auth")
            if let word = HeldNames.firstWord(of: service) { authServices[word, default: []].append(service) }
        }
    }

    /// One message for each user who owns a forward auth service.
    func mistakes(beside held: HeldNames) -> [String] {
        authServices.filter { held.users.contains($0.key) }.map { user, services in
            "endpoints: forward_auth.endpoint_id \"\(services[0])\" belongs to the user \(user), who may not serve it; "
                + "rename the service, or revoke the user"
        }.sorted()
    }
}

extension ServerConfig {
    /// Whether every agent needs a tenant. A server with a domain also has users and fleets.
    public var servesOnlyTenants: Bool { server.domain.isEmpty && upstream.hasFileTenants }
}
