// The rules for a proxy port that also takes agents (`upstream.host`) or passes TLS through.

extension ServerConfig {
    /// Whether clients and agents connect to one port.
    public var sharesPort: Bool { !upstream.host.isEmpty && proxy.bindAddress.port != 0 && upstream.bindAddress == proxy.bindAddress }

    /// The name that selects agents on a shared port, in lower case. Empty if the port is not shared.
    public var agentHost: String { sharesPort ? upstream.host.lowercased() : "" }

    /// The agents' TLS. On a shared port the proxy's certificates are the default.
    public var upstreamTLS: PortTLS {
        guard sharesPort, !upstream.tls.isEnabled, upstream.tls.certificates.isEmpty else { return upstream.tls }
        var tls = proxy.tls
        tls.clientAuthorities = upstream.tls.clientAuthorities
        return tls
    }

    /// The keys in use that change which sockets the node has. A program without them can't take over.
    public var extraPortKeys: [String] { (proxy.ports.isEmpty ? [] : ["proxy.ports"]) + (sharesPort ? ["upstream.host"] : []) }
}

extension ServerConfig.Entrance {
    /// Rules that admit whatever either role admits. They apply to a shared port's connections until their role is known.
    public func joined(_ other: ServerConfig.Entrance) -> ServerConfig.Entrance {
        func sum(_ left: Int, _ right: Int) -> Int { left > 0 && right > 0 ? left + right : 0 }
        var both = self
        both.allow = allow.isEmpty || other.allow.isEmpty ? [] : allow + other.allow
        both.deny = deny.filter(Set(other.deny).contains)
        both.connectionsMax = sum(connectionsMax, other.connectionsMax)
        both.connectionsPerAddressMax = sum(connectionsPerAddressMax, other.connectionsPerAddressMax)
        both.connectionRateMax = sum(connectionRateMax, other.connectionRateMax)
        return both
    }
}

/// The settings of a shared port, and their checks.
enum SharedPort {
    static let settings: [Setting<ServerConfig>] = [
        Setting(
            "proxy.tls.passthrough", \.proxy.passesTLSThrough,
            "Pass TLS through to endpoints of piko agent tls, chosen by the name that the client requests (docs/ports.md)."),
        Setting(
            "upstream.host", \.upstream.host, placeholder: "NAME", check: { $0.isEmpty ? nil : TenantRule.domain($0) },
            "The host name at which agents connect. With it, upstream.bind_addr can equal proxy.bind_addr: one port serves both."),
    ]

    static func validate(_ config: ServerConfig) throws(ConfigError) {
        let (proxy, upstream) = (config.proxy, config.upstream)
        if proxy.passesTLSThrough, !proxy.tls.isEnabled {
            throw ConfigError("proxy.tls.passthrough: needs proxy.tls.cert and key; or add a port with route: sni to proxy.ports")
        }
        guard config.sharesPort else { return }
        if proxy.entrance.usesProxyProtocol != upstream.entrance.usesProxyProtocol {
            throw ConfigError("upstream.proxy_protocol: differs from proxy.proxy_protocol, but they share a port; set both or neither")
        }
        if upstream.tls.isEnabled, !proxy.tls.isEnabled {
            throw ConfigError("upstream.tls: is set and proxy.tls is not, but they share a port; set proxy.tls too")
        }
        if proxy.nodeTLS.serverName.lowercased() == config.agentHost {
            throw ConfigError("proxy.tls.client.server_name: equals upstream.host, so nodes would be taken for agents; use another name")
        }
    }
}
