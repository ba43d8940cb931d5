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
        proxy.auth.close("proxy.auth", isProxyClosed, isEmpty)
        upstream.auth.close("upstream.auth", isUpstreamClosed, isEmpty)
        if !fleet.isEnabled { upstream.auth.close("fleet", false, isEmpty) }
        admin.auth.close("admin.auth", isForNobody("admin", admin.tls), isEmpty)
        for index in proxy.ports.indices { proxy.ports[index].closeIfUnguarded("proxy.ports.\(index)", isEmpty) }
        // A domain would have guarded every port.
        let lacksDomain = isEmpty("server.domain")
        if lacksDomain, !proxy.auth.isEnabled { (proxy.auth, proxy.passthrough) = (.closed, .off) }
        if lacksDomain, !admin.auth.isEnabled, !admin.bindAddress.isLoopback { admin.auth = .closed }
        let lacksTenants = isEmpty("upstream.tenants") || isEmpty("upstream.tenants_dir") && upstream.tenantsFolder.isEmpty
        let lacksAgentKeys = lacksTenants && upstream.tenants.isEmpty || lacksDomain
        if lacksAgentKeys, !upstream.auth.isEnabled { upstream.auth = .closed }
        for index in upstream.tenants.indices {
            let path = "upstream.tenants.\(index)"
            upstream.tenants[index].auth.close("\(path).auth", isUpstreamClosed || isEmpty("\(path).access"), isEmpty)
            upstream.tenants[index].proxyAuth.close("\(path).proxy_auth", isProxyClosed || isEmpty("\(path).proxy_access"), isEmpty)
        }
        if trustedProxies.texts.isEmpty, isEmpty("trusted_proxies") || lacksDomain { trustedProxies = .trustingNobody }
        let gossip = cluster.gossip
        if isEmpty("cluster.gossip.secret_keys") || isEmpty("cluster.gossip.secret_key_files") || lacksDomain, gossip.secretKeys.isEmpty,
            gossip.secretKeyFiles.isEmpty
        {
            // Nobody is believed, and the node serves alone.
            cluster.gossip.secretKeys = [Self.secretOfNobody()]
            cluster.abortsIfJoinFails = false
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

    /// Closes the port when it is for nobody, or when no key is left that it could ask for.
    fileprivate mutating func close(_ path: String, _ isForNobody: Bool, _ isEmpty: (String) -> Bool) {
        if isForNobody || (!isEnabled && isEmpty(path)) { self = .closed }
    }
}
