// What every port of a server has about who may come in: access lists, load balancers that speak for their clients, and limits.

internal import PikoBase
internal import PikoConfig

extension ServerConfig {
    /// Who may come to a port, and how many.
    public struct Entrance: Equatable, Sendable {
        /// Blocks of addresses; empty `allow`: everybody.
        public var allow: [String] = []
        public var deny: [String] = []
        /// Whether load balancers announce each connection's client.
        public var usesProxyProtocol = false
        /// Connections that are open at once; zero: as many as there are descriptors for.
        public var connectionsMax = 0
        /// The same, of one address; zero: no limit.
        public var connectionsPerAddressMax = 0
        /// New connections in a second; zero: no limit.
        public var connectionRateMax = 0

        public init() {}
    }
}

extension ServerConfig.Entrance {
    static let settings: [Setting<ServerConfig.Entrance>] = [
        Setting(
            "access.allow", list: \.allow, placeholder: "BLOCK", check: Rule.addressBlock, isGuard: true,
            """
            Allow only these addresses or CIDR blocks (10.0.0.0/8, 2001:db8::/32) to connect to this port. Other connections are \
            closed unread. Without the key, all are allowed. An empty list is an error.
            """),
        Setting(
            "access.deny", list: \.deny, placeholder: "BLOCK", check: Rule.addressBlock, isGuard: true,
            "Deny these addresses or CIDR blocks, even if access.allow includes them."
        ).restriction,
        Setting(
            "proxy_protocol", \.usesProxyProtocol,
            """
            Expect a PROXY protocol header (version 1 or 2) with the client's address on connections from trusted_proxies. Other \
            addresses and the cluster's nodes connect without it.
            """),
        Setting(
            "limits.max_connections", \.connectionsMax, check: Rule.within(0...1_000_000_000),
            "The maximum number of open connections on this port. Extra connections are closed. 0 means as many as the workers can hold."),
        Setting(
            "limits.max_connections_per_ip", \.connectionsPerAddressMax, check: Rule.within(0...1_000_000_000),
            """
            The maximum number of open connections on this port per IPv4 address or IPv6 /64 network. Extra connections are closed. \
            0 means no limit.
            """),
        Setting(
            "limits.max_connection_rate", \.connectionRateMax, check: Rule.within(0...1_000_000_000),
            """
            The maximum number of new connections per second on this port, which is also the burst size. Extra connections are \
            closed. 0 means no limit.
            """),
    ]

    func validate(_ path: String, hasTrusted: Bool) throws(ConfigError) {
        for (key, list) in [("allow", allow), ("deny", deny)] where list.count > AddressBlocks.countMax {
            throw ConfigError("\(path).access.\(key): has more than \(AddressBlocks.countMax) blocks")
        }
        if usesProxyProtocol, !hasTrusted {
            throw ConfigError("\(path).proxy_protocol: needs trusted_proxies; list your load balancers there")
        }
    }
}

/// The proxies whose word about their clients counts.
public struct TrustedProxies: Equatable, Sendable {
    /// Blocks of addresses, or `nobody` alone; empty: nothing is configured.
    public var texts: [String] = []

    /// The word for a list that trusts no address.
    static let nobody = "none"

    public init() {}

    /// The list that trusts no address.
    static let trustingNobody: TrustedProxies = {
        var proxies = TrustedProxies()
        proxies.texts = [nobody]
        return proxies
    }()

    /// Whether what requests say about the way that they came is judged at all.
    public var isConfigured: Bool { !texts.isEmpty }

    /// The blocks as they are written.
    public var blocks: [String] { texts.filter { $0 != Self.nobody } }

    static let setting = Setting<ServerConfig>(
        "trusted_proxies", list: \.trustedProxies.texts, placeholder: "BLOCK",
        check: { $0 == nobody ? nil : Rule.addressBlock($0) }, isGuard: true,
        """
        The addresses of load balancers and proxies in front of this server. Their X-Forwarded-For, X-Forwarded-Proto, \
        X-Forwarded-Host and Forwarded headers identify the client, and are kept and extended. These headers are replaced in \
        requests from any other address. The single value none trusts no address. With an empty list, the connecting address counts \
        as the client and is appended to X-Forwarded-For; the other headers pass unchanged.
        """)

    func validate() throws(ConfigError) {
        if texts.contains(Self.nobody), texts.count > 1 { throw ConfigError("trusted_proxies: none can't be combined with addresses") }
        if texts.count > AddressBlocks.countMax { throw ConfigError("trusted_proxies: has more than \(AddressBlocks.countMax) blocks") }
    }
}
