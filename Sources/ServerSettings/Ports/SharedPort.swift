// The rules for a proxy port that also takes agents (`upstream.host`) or passes TLS through.

import PikoBase
public import PikoConfig

extension ServerConfig {
    /// Whether clients and agents connect to one port.
    public var sharesPort: Bool { !upstream.host.isEmpty && proxy.bindAddress.port != 0 && upstream.bindAddress == proxy.bindAddress }

    /// The name that selects agents on a shared port, in lower case. Empty if the port is not shared.
    public var agentHost: String { sharesPort ? upstream.host.lowercased() : "" }
    public var adminHost: String { DomainName.normalised(adminHostText) ?? "" }

    /// The addresses of `proxy.ports`, with their keys.
    public var tcpAddresses: [(key: String, range: PortRange)] { proxy.ports.addresses(.tcp) }
    public var udpAddresses: [(key: String, range: PortRange)] { proxy.ports.addresses(.udp) }

    /// The agents' TLS. On a shared port the proxy's certificates are the default.
    public var upstreamTLS: PortTLS {
        guard sharesPort, !upstream.tls.isEnabled, upstream.tls.certificates.isEmpty else { return upstream.tls }
        var tls = proxy.tls
        tls.clientAuthorities = upstream.tls.clientAuthorities
        return tls
    }
}

/// The settings of a shared port, and their checks.
public enum SharedPort {
    /// Rules that admit whatever either role admits. They apply to a connection until its role is known.
    public static func entrance(_ config: ServerConfig) -> ServerConfig.Entrance {
        func sum(_ left: Int, _ right: Int) -> Int { left > 0 && right > 0 ? left + right : 0 }
        let (clients, agents) = (config.proxy.entrance, config.upstream.entrance)
        var both = clients
        both.allow = clients.allow.isEmpty || agents.allow.isEmpty ? [] : clients.allow + agents.allow
        both.deny = clients.deny.filter(Set(agents.deny).contains)
        both.connectionsMax = sum(clients.connectionsMax, agents.connectionsMax)
        both.connectionsPerAddressMax = sum(clients.connectionsPerAddressMax, agents.connectionsPerAddressMax)
        both.connectionRateMax = sum(clients.connectionRateMax, agents.connectionRateMax)
        return both
    }

    static let settings: [Setting<ServerConfig>] = [
        Setting(
            "proxy.tls.passthrough", \.proxy.passthrough.isEnabled,
            """
            Pass TLS through to endpoints of piko agent tls, chosen by the name that the client requests (docs/ports.md). Private \
            tenants are left out.
            """),
        Setting(
            "upstream.host", \.upstream.host, placeholder: "NAME", check: { $0.isEmpty ? nil : TenantRule.domain($0) },
            "The host name at which agents connect. With it, upstream.bind_addr can equal proxy.bind_addr: one port serves both."),
    ]

    /// What to add to the message that the port with this key is taken.
    static func hint(_ key: String) -> String { key == "upstream.bind_addr" ? ", or the same address and upstream.host to share it" : "" }

    static func validate(_ config: ServerConfig) throws(ConfigError) {
        let (proxy, upstream) = (config.proxy, config.upstream)
        if proxy.passthrough.isEnabled, !proxy.tls.isEnabled {
            throw ConfigError("proxy.tls.passthrough: needs proxy.tls.cert and key; or add a port with route: sni to proxy.ports")
        }
        if upstream.tls.isAutomatic, !upstream.tls.hasFiles {
            throw ConfigError("upstream.bind_addr: only the proxy port has automatic certificates; share it, or set upstream.tls.cert")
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
