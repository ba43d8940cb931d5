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
        defer { noteClosed(since: before) }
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
        closeAllowLists(Set(guards.filter(\.isEmptyAllowList).map(\.key)))
        for index in proxy.ports.indices { proxy.ports[index].closeIfUnguarded("proxy.ports.\(index)", isEmpty) }
        if isEmpty("server.domain") { closePortsWithoutKeys() }
        let lacksTenants = isEmpty("upstream.tenants") || isEmpty("upstream.tenants_dir") && upstream.tenantsFolder.isEmpty
        if lacksTenants, upstream.tenants.isEmpty, !upstream.auth.isEnabled { upstream.auth = .closed }
        for index in upstream.tenants.indices {
            let path = "upstream.tenants.\(index)"
            upstream.tenants[index].auth.close("\(path).auth", isUpstreamClosed || isEmpty("\(path).access"), guards)
            upstream.tenants[index].proxyAuth.close("\(path).proxy_auth", isProxyClosed || isEmpty("\(path).proxy_access"), guards)
        }
        if trustedProxies.texts.isEmpty, isEmpty("trusted_proxies") { trustedProxies = .trustingNobody }
        if isEmpty("cluster.gossip.secret_keys") || isEmpty("cluster.gossip.secret_key_files") { closeGossipWithoutKey() }
    }

    /// For a start whose settings have lost the domain that the state folder remembers.
    package mutating func tolerateLostDomain(_ message: String) {
        var error = ToleratedError("server.domain", message, isEmptyGuard: true)
        let before = self
        closePortsWithoutKeys()
        error.closesPort = self != before
        tolerated.append(error)
    }

    /// A domain would have guarded every port.
    private mutating func closePortsWithoutKeys() {
        if !proxy.auth.isEnabled { (proxy.auth, proxy.passthrough) = (.closed, .off) }
        if !upstream.auth.isEnabled { upstream.auth = .closed }
        if !admin.auth.isEnabled, !admin.bindAddress.isLoopback { admin.auth = .closed }
        if trustedProxies.texts.isEmpty { trustedProxies = .trustingNobody }
        closeGossipWithoutKey()
    }

    /// Nobody is believed, and the node serves alone.
    private mutating func closeGossipWithoutKey() {
        guard cluster.gossip.secretKeys.isEmpty, cluster.gossip.secretKeyFiles.isEmpty else { return }
        cluster.gossip.secretKeys = [Self.secretOfNobody()]
        cluster.abortsIfJoinFails = false
    }

    /// A closed token key is not enough here: logins, admin keys and other tenants' keys would still admit every address.
    private mutating func closeAllowLists(_ keys: Set<String>) {
        let nobody = EmptyAllowLists.nobody
        if keys.contains("proxy.access.allow") { proxy.entrance.allow = nobody }
        if keys.contains("upstream.access.allow") { upstream.entrance.allow = nobody }
        if keys.contains("admin.access.allow") { admin.entrance.allow = nobody }
        for index in upstream.tenants.indices {
            if keys.contains("upstream.tenants.\(index).access.allow") { upstream.tenants[index].access.allow = nobody }
            if keys.contains("upstream.tenants.\(index).proxy_access.allow") { upstream.tenants[index].proxyAccess.allow = nobody }
        }
    }

    /// Notes which of the mistakes closed a port, or a tenant's part of it.
    private mutating func noteClosed(since before: ServerConfig) {
        var closed: [String] = []
        for (port, auth, old) in [
            ("proxy", proxy.auth, before.proxy.auth), ("upstream", upstream.auth, before.upstream.auth),
            ("admin", admin.auth, before.admin.auth),
        ] where auth != old { closed.append(port) }
        if upstream.tenants != before.upstream.tenants { closed.append("upstream.tenants") }
        if proxy.ports != before.proxy.ports { closed.append("proxy.ports") }
        if cluster.gossip.secretKeys != before.cluster.gossip.secretKeys { closed.append("cluster.gossip") }
        for index in tolerated.indices where tolerated[index].isEmptyGuard {
            let error = tolerated[index]
            tolerated[index].closesPort = closed.contains { error.concerns($0) || error.concerns("server.domain") }
        }
    }

    /// A secret that is told to nobody: 256 random bits from the system.
    static func secretOfNobody() -> String {
        var generator = SystemRandomNumberGenerator()
        return (0..<4).map { _ in String(generator.next(), radix: 16) }.joined(separator: "-")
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
