// The settings for claims of hosts and ports.

public import PikoBase

/// The hosts and the port that a listener claims.
public struct ListenerClaims: Equatable, Sendable {
    public var hosts: [String] = []
    /// A number or "any"; empty: none.
    public var port = ""
    /// Set by `piko http`. Other agents are often replaced one by one, so they must be able to drop a guard that their peers still have.
    var demandsGuards = false

    public init() {}

    /// The flag is `--host`, and the key is `hosts`.
    static func hostSetting(_ path: String) -> Setting<ListenerConfig> {
        Setting(
            path, list: \.claims.hosts, placeholder: "HOST", check: ClaimRule.host,
            """
            Claim this custom domain for the endpoint. The token must permit it (piko token create --host), and its DNS record must \
            point to the server.
            """)
    }

    static let portSetting = Setting<ListenerConfig>(
        "port", \.claims.port, placeholder: "NUMBER|any", check: { $0.isEmpty || PortWish($0) != nil ? nil : "is neither a port nor any" },
        """
        Not for HTTP: claim this public port at the server. any takes a free port and keeps it. The token must permit it \
        (piko token create --port).
        """)

    func validate(_ path: String, _ kind: ListenerProtocol) throws(ConfigError) {
        if kind == .http, !port.isEmpty {
            throw ConfigError("\(path).port: applies only to tcp, tls and udp listeners; use hosts for HTTP")
        }
        if kind == .udp, !hosts.isEmpty { throw ConfigError("\(path).hosts: datagrams name no host; use port for UDP") }
        if hosts.count > EndpointOffer.hostsMax {
            throw ConfigError("\(path).hosts: has more than \(EndpointOffer.hostsMax) hosts; spread them over several listeners")
        }
    }
}

extension ListenerConfig {
    /// What the listener tells the server.
    public var offer: EndpointOffer {
        var offer = EndpointOffer(
            kind: EndpointKind(rawValue: self.protocol.rawValue), hosts: claims.hosts.compactMap(ClaimName.hostName),
            port: PortWish(claims.port), visitors: !rules.people.isEmpty ? .login : rules.needsVisitors ? .address : nil)
        if forwardedFor == .visitor, offer.visitors == nil { offer.visitors = .address }
        let guards: [(Bool, AgentGuard)] = [
            (rules.secretLink.value != nil, .secretLink), (basicAuth.isEnabled, .password), (!rules.people.isEmpty, .login),
            (!rules.addresses.isEmpty && !rules.addresses.contains { $0.hasSuffix("/0") }, .allowList), (rules.webhook != .off, .signature),
        ]
        offer.guards = guards.filter(\.0).map(\.1)
        offer.demandsGuards = claims.demandsGuards && !offer.guards.isEmpty
        return offer
    }
}

/// Each rule says what is wrong with a text, or returns nil.
package enum ClaimRule {
    @Sendable static func host(_ text: String) -> String? {
        ClaimName.hostName(text) != nil ? nil : "is not a host name (for example shop.example.com, without a port or a wildcard)"
    }

    @Sendable package static func hostPattern(_ text: String) -> String? {
        ClaimScope.hostPattern(text) != nil ? nil : "is not a host name or a wildcard (for example shop.example.com, *.example.com)"
    }

    @Sendable package static func ports(_ text: String) -> String? {
        ClaimScope.portRange(text) != nil ? nil : "is not a port, a range (20000-20009) or any"
    }

    @Sendable package static func tenantPorts(_ text: String) -> String? {
        text != "any" && ClaimScope.portRange(text) != nil ? nil : "is not a port or a range (for example 20000-20009)"
    }
}
