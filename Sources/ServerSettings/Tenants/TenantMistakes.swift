// Tenant mistakes that earlier versions accepted: a tenant that anyone can use because its key was forgotten, and a limit of 0, which meant
// "no limit" here but "nothing" in a token. `check` and a reload reject both. At startup only that tenant is disabled, with an error in the log.

public import PikoConfig

extension ServerConfig {
    /// Whether the proxy port itself restricts its clients.
    public var isProxyGuarded: Bool {
        proxy.auth.isEnabled || !proxy.entrance.allow.isEmpty || proxy.tls.isEnabled && !proxy.tls.clientAuthorities.isEmpty
    }

    public var mistakes: [ToleratedError] {
        var copy = self
        return upstream.tenants.enumerated().flatMap { mistakes(of: $1, "upstream.tenants.\($0)") } + RulesConfig.mistakes(self)
            + DomainDefaults.mistakes(self) + RouteCheck.removeOwnHosts(from: &copy) + AdminHost.mistakes(self)
    }

    /// The mistakes of one tenant.
    func mistakes(of tenant: TenantConfig, _ path: @autoclosure () -> String) -> [ToleratedError] {
        var found: [ToleratedError] = []
        func add(_ key: String, _ message: String) {
            var error = ToleratedError("\(path()).\(key)", "\(path()).\(key): \(message)")
            error.tenant = tenant.id
            found.append(error)
        }
        // Incomplete settings are an error of their own.
        if !tenant.isPublic, tenant.proxyAuth == AuthConfig(), !isProxyGuarded, tenant.proxyAccess.allow.isEmpty {
            add(
                "proxy_auth",
                "has no key and neither has proxy.auth, so anyone could use the endpoints of \"\(tenant.id)\"; set a key, or public: true to allow that"
            )
        }
        if let problem = RulesConfig.problem(tenant.endpoints, of: tenant, self) { add(tenant.endpoints.key, problem) }
        guard tenant.limits.hasZero else { return found }
        for (key, limit) in tenant.limits.named where limit.value == 0 {
            add(
                "limits.\(key)",
                "is 0, which allows nothing; write suspended: true to suspend \"\(tenant.id)\", or remove the key for no limit")
        }
        return found
    }

    /// Disables the tenants with mistakes. If only the key for clients is missing, agents may still connect.
    mutating func closeTenants(_ errors: [ToleratedError]) {
        for error in errors {
            for index in upstream.tenants.indices where upstream.tenants[index].id == error.tenant {
                if error.key.hasSuffix(".proxy_auth") {
                    upstream.tenants[index].proxyAuth = .closed
                } else {
                    upstream.tenants[index].isSuspended = true
                }
            }
        }
    }
}

extension TenantConfig.Limits {
    fileprivate var named: [(String, TenantLimit)] {
        [
            ("max_tunnels", tunnelsMax), ("max_endpoints", endpointsMax), ("max_streams", streamsMax), ("max_request_rate", requestRateMax),
            ("max_byte_rate", byteRateMax),
        ]
    }
}
