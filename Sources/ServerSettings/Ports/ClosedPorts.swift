// What a server does at its start about keys that came out empty though something else was meant: the variable that should hold the
// secret is not set, say. Earlier versions came up open then. Now the port asks for tokens that nobody has, and everybody gets 401.

public import PikoConfig

extension ServerConfig {
    public mutating func tolerate(_ errors: [ToleratedError]) {
        tolerated = errors
        closeTenants(errors.filter { !$0.tenant.isEmpty })
        RulesConfig.closeEmptyLists(&self)
        _ = RouteCheck.removeOwnHosts(from: &self)
        let before = self
        defer { PortClosure.noteClosed(in: &self, since: before) }
        let guards = errors.filter(\.isEmptyGuard)
        func isEmpty(_ path: String) -> Bool { guards.contains { $0.concerns(path) } }
        if guards.isEmpty { return }
        func isForNobody(_ port: String, _ tls: PortTLS) -> Bool {
            isEmpty("\(port).access") || (tls.isEnabled && tls.clientAuthorities.isEmpty && isEmpty("\(port).tls.client_cas"))
        }
        let isProxyClosed = isForNobody("proxy", proxy.tls)
        let isUpstreamClosed = isForNobody("upstream", upstreamTLS)
        if isProxyClosed { (proxy.visitors.isHTTPPublic, proxy.passthrough) = (false, .off) }
        proxy.auth.close("proxy.auth", isProxyClosed, guards)
        upstream.auth.close("upstream.auth", isUpstreamClosed, guards)
        if !fleet.isEnabled { upstream.auth.close("fleet", false, guards) }
        admin.auth.close("admin.auth", isForNobody("admin", admin.tls), guards)
        PortClosure.closeAllowLists(Set(guards.filter(\.isEmptyAllowList).map(\.key)), in: &self)
        for index in proxy.ports.indices { proxy.ports[index].closeIfUnguarded("proxy.ports.\(index)", isEmpty) }
        if isEmpty("server.domain") { PortClosure.closePortsWithoutKeys(in: &self) }
        let lacksTenants = isEmpty("upstream.tenants") || isEmpty("upstream.tenants_dir") && upstream.tenantsFolder.isEmpty
        if lacksTenants, upstream.tenants.isEmpty, !upstream.auth.isEnabled { upstream.auth = .closed }
        for index in upstream.tenants.indices {
            let path = "upstream.tenants.\(index)"
            upstream.tenants[index].auth.close("\(path).auth", isUpstreamClosed || isEmpty("\(path).access"), guards)
            upstream.tenants[index].proxyAuth.close("\(path).proxy_auth", isProxyClosed || isEmpty("\(path).proxy_access"), guards)
        }
        if trustedProxies.texts.isEmpty, isEmpty("trusted_proxies") { trustedProxies = .trustingNobody }
        if isEmpty("cluster.gossip.secret_keys") || isEmpty("cluster.gossip.secret_key_files") { PortClosure.closeGossip(in: &self) }
    }

    /// For a start whose settings have lost the domain that the state folder remembers.
    package mutating func tolerateLostDomain(_ message: String) {
        var error = ToleratedError("server.domain", message, isEmptyGuard: true)
        let before = self
        PortClosure.closePortsWithoutKeys(in: &self)
        error.closesPort = self != before
        tolerated.append(error)
    }

    /// A secret that is told to nobody: 256 random bits from the system.
    static func secretOfNobody() -> String {
        var generator = SystemRandomNumberGenerator()
        return (0..<4).map { _ in String(generator.next(), radix: 16) }.joined(separator: "-")
    }
}

/// The steps that close a part of a configuration.
private enum PortClosure {
    /// A domain would have guarded every port.
    static func closePortsWithoutKeys(in config: inout ServerConfig) {
        if !config.proxy.auth.isEnabled {
            config.proxy.auth = .closed
            config.proxy.passthrough = .off
        }
        if !config.upstream.auth.isEnabled { config.upstream.auth = .closed }
        if !config.admin.auth.isEnabled, !config.admin.bindAddress.isLoopback { config.admin.auth = .closed }
        if config.trustedProxies.texts.isEmpty { config.trustedProxies = .trustingNobody }
        closeGossip(in: &config)
    }

    /// Without a cluster key, nobody is believed, and the node serves alone.
    static func closeGossip(in config: inout ServerConfig) {
        guard config.cluster.gossip.secretKeys.isEmpty, config.cluster.gossip.secretKeyFiles.isEmpty else { return }
        config.cluster.gossip.secretKeys = [ServerConfig.secretOfNobody()]
        config.cluster.abortsIfJoinFails = false
    }

    /// A closed token key is not enough here: logins, admin keys and other tenants' keys would still admit every address.
    static func closeAllowLists(_ keys: Set<String>, in config: inout ServerConfig) {
        let nobody = EmptyAllowLists.nobody
        if keys.contains("proxy.access.allow") { config.proxy.entrance.allow = nobody }
        if keys.contains("upstream.access.allow") { config.upstream.entrance.allow = nobody }
        if keys.contains("admin.access.allow") { config.admin.entrance.allow = nobody }
        for index in config.upstream.tenants.indices {
            let path = "upstream.tenants.\(index)"
            if keys.contains("\(path).access.allow") { config.upstream.tenants[index].access.allow = nobody }
            if keys.contains("\(path).proxy_access.allow") { config.upstream.tenants[index].proxyAccess.allow = nobody }
        }
    }

    /// Notes which of the mistakes closed a port, or a tenant's part of it.
    static func noteClosed(in config: inout ServerConfig, since before: ServerConfig) {
        var closed: [String] = []
        if config.proxy.auth != before.proxy.auth { closed.append("proxy") }
        if config.upstream.auth != before.upstream.auth { closed.append("upstream") }
        if config.admin.auth != before.admin.auth { closed.append("admin") }
        if config.upstream.tenants != before.upstream.tenants { closed.append("upstream.tenants") }
        if config.proxy.ports != before.proxy.ports { closed.append("proxy.ports") }
        if config.cluster.gossip.secretKeys != before.cluster.gossip.secretKeys { closed.append("cluster.gossip") }
        for (index, error) in config.tolerated.enumerated() where error.isEmptyGuard {
            config.tolerated[index].closesPort = closed.contains { error.concerns($0) || error.concerns("server.domain") }
        }
    }
}

extension AuthConfig {
    /// Asks for tokens that nobody has.
    static var closed: AuthConfig {
        var auth = AuthConfig()
        auth.hmacSecretKey = closedMark + ServerConfig.secretOfNobody()
        return auth
    }

    /// Closes the port when it is for nobody, when no key is left that it could ask for, or when it would admit other applications' tokens.
    fileprivate mutating func close(_ path: String, _ isForNobody: Bool, _ emptyGuards: [ToleratedError]) {
        let checks = ["audience", "issuer", "require_endpoints"].map { "\(path).\($0)" }
        let lacksCheck = emptyGuards.contains { checks.contains($0.key) }
        let lacksKey = !isEnabled && emptyGuards.contains { $0.concerns(path) }
        if isForNobody || lacksKey || lacksCheck { self = .closed }
    }
}
