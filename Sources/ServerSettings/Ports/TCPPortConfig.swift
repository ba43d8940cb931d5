// The entries of `proxy.ports`: ports that take plain TCP or UDP clients, pass TLS through by name, or redirect to HTTPS.

public import PikoConfig

/// A host with one port or a range of ports: ":5432" or ":20000-20099".
public struct PortRange: SettingValue, Hashable {
    /// A name or an IP address. Empty means all addresses.
    public var host = ""
    public var numbers: ClosedRange<UInt16> = 0...0

    public static var placeholder: String { "ADDRESS" }

    init() {}

    public init(settingText text: String) throws(SettingError) {
        let wrong = SettingError("is not an address with a port or a range (for example :5432 or :20000-20099)")
        guard let colon = text.lastIndex(of: ":") else { throw wrong }
        let dash = text[colon...].firstIndex(of: "-") ?? text.endIndex
        guard let first = try? BindAddress(settingText: String(text[..<dash])),
            let last = dash == text.endIndex ? first.port : AddressText.port(text[dash...].dropFirst())
        else { throw wrong }
        guard first.port > 0 else { throw SettingError("has port 0; clients need a fixed port") }
        guard first.port <= last else { throw SettingError("ends before it starts; write the lower port first") }
        host = first.host
        numbers = first.port...last
    }

    public var settingText: String {
        AddressText.join(host, numbers.lowerBound) + (numbers.count > 1 ? "-\(numbers.upperBound)" : "")
    }

    public var addresses: [BindAddress] { numbers.map { BindAddress(host: host, port: $0) } }
}

/// Where the connections of a port go.
public enum PortRoute: String, SettingWord {
    case endpoint, sni, agents, redirect
}

/// The tenants to which an SNI port passes TLS through.
public enum PortTenants: String, SettingValue {
    /// Means public.
    case unset = ""
    case `public`, all

    public static var placeholder: String { "public|all" }

    public init(settingText text: String) throws(SettingError) {
        guard let choice = PortTenants(rawValue: text) else { throw SettingError("is not one of public and all") }
        self = choice
    }

    public var settingText: String { rawValue }
}

/// One entry of `proxy.ports`.
public struct TCPPortConfig: Equatable, Sendable {
    /// The most ports of all entries together. Each one is a socket of the supervisor.
    public static let portsMax = 1_024

    public var address = PortRange()
    public var `protocol` = PortProtocol.tcp
    public var route = PortRoute.endpoint
    /// "ENDPOINT" or "TENANT/ENDPOINT".
    public var endpointID = ""
    public var tenants = PortTenants.unset
    public var entrance = ServerConfig.Entrance()
    public var tls = PortTLS()
    public var replyBytesMax = 65_536

    public var isUDP: Bool { self.protocol == .udp }

    public init() {}

    /// Whether the port may lead to the tenant's endpoints.
    package func admits(_ tenant: TenantAccess) -> Bool { route != .sni || tenants == .all || tenant.isPublic }

    static let list = SettingList<ServerConfig>(
        "proxy.ports", \.proxy.ports, new: { TCPPortConfig() }, settings,
        "More ports for clients: TCP, UDP, TLS passed through by name, or a redirect to HTTPS (docs/ports.md). They ask for no token.")

    private static let ownSettings: [Setting<TCPPortConfig>] = [
        Setting(
            "bind_addr", \.address, isRequired: true,
            "The address to listen on, such as :5432. With route: agents it can be a range, such as :20000-20099."),
        Setting(
            "route", \.route,
            """
            Where connections go. endpoint: to endpoint_id. sni: to the TLS endpoint that the client names. agents: to the endpoint \
            whose agent has claimed the port. redirect: HTTP requests are redirected to HTTPS.
            """),
        Setting("endpoint_id", \.endpointID, check: endpointRule, "The endpoint that the port leads to: NAME, or TENANT/NAME."),
        Setting(
            "tenants", \.tenants,
            """
            With route: sni, the tenants whose TLS endpoints anyone reaches here. Defaults to public, which leaves out those \
            whose clients need a token.
            """),
        Setting(
            "protocol", \.protocol,
            "On a udp port, the limits of connections count flows. Their 0 means 8192 flows, and 2048 for each address."),
        Setting(
            "limits.max_reply_bytes", \.replyBytesMax, check: Rule.within(0...1_000_000_000),
            """
            UDP only: how much a new client may be sent, beyond ten times its own bytes, until it has sent twice more after an answer. \
            This limits replies to forged addresses. 0 means no limit.
            """),
    ]

    private static let settings: [Setting<TCPPortConfig>] =
        ownSettings + Setting.group("tls", \.tls, PortTLS.settings) + Setting.group("", \.entrance, ServerConfig.Entrance.settings)

    @Sendable private static func endpointRule(_ text: String) -> String? {
        guard let slash = text.firstIndex(of: "/") else { return text.isEmpty ? nil : Rule.endpoint(text) }
        if text.utf8.count > 255 { return "is longer than 255 bytes" }
        return TenantRule.id(String(text[..<slash])) ?? Rule.endpoint(String(text[slash...].dropFirst()))
    }

    /// Checks the entries, and that none takes one of the server's other ports.
    static func validate(_ config: ServerConfig, besides others: [(String, BindAddress)]) throws(ConfigError) {
        let ports = config.proxy.ports
        guard ports.reduce(0, { $0 + $1.address.numbers.count }) <= portsMax else {
            throw ConfigError("proxy.ports: has more than \(portsMax) ports; shorten the ranges")
        }
        for (index, port) in ports.enumerated() {
            let (path, address) = ("proxy.ports.\(index)", port.address)
            try port.validate(path, config)
            // Workers tell the entries apart by the port's number alone.
            if let earlier = ports[..<index].firstIndex(where: { $0.isUDP == port.isUDP && $0.address.numbers.overlaps(address.numbers) }) {
                throw ConfigError("\(path).bind_addr: \(address.settingText) overlaps proxy.ports.\(earlier); list each port number once")
            }
            // Of the server's own ports, only gossip uses UDP.
            let others = others.filter { !port.isUDP || $0.0.hasPrefix("cluster.") }
            for (key, taken) in others where address.addresses.contains(where: taken.overlaps) {
                throw ConfigError("\(path).bind_addr: \(address.settingText) is taken by \(key); each needs a port of its own")
            }
        }
    }

    private func validate(_ path: String, _ config: ServerConfig) throws(ConfigError) {
        if isUDP, route == .sni || route == .redirect || tls.isEnabled || entrance.usesProxyProtocol {
            throw ConfigError("\(path): a UDP port can't have tls, proxy_protocol or the routes sni and redirect; remove that setting")
        }
        if route == .endpoint, endpointID.isEmpty {
            throw ConfigError("\(path): leads nowhere; set endpoint_id, or set route to sni, agents or redirect")
        }
        if route != .endpoint, !endpointID.isEmpty {
            throw ConfigError("\(path).endpoint_id: has no effect with route: \(route.rawValue); remove one of them")
        }
        if route == .endpoint, !endpointID.contains("/"), config.servesOnlyTenants {
            throw ConfigError("\(path).endpoint_id: names no tenant, but this server has tenants; write TENANT/\(endpointID)")
        }
        if route != .sni, tenants != .unset { throw ConfigError("\(path).tenants: has an effect only with route: sni; remove it") }
        if route != .agents, address.numbers.count > 1 { throw ConfigError("\(path).bind_addr: a range needs route: agents") }
        if tls.isEnabled, route == .sni || route == .redirect {
            throw ConfigError("\(path).tls: a port with route: \(route.rawValue) does not terminate TLS; remove tls")
        }
        try tls.validate("\(path).tls")
        try entrance.validate(path, hasTrusted: !config.trustedProxies.blocks.isEmpty)
    }

    /// Denies every address if a guard of the entry came out empty. These ports have no tokens to fall back on.
    mutating func closeIfUnguarded(_ path: String, _ isEmpty: (String) -> Bool) {
        if isEmpty("\(path).access") || isEmpty("\(path).tls.client_cas") { entrance.deny = ["0.0.0.0/0", "::/0"] }
    }
}

extension [TCPPortConfig] {
    func addresses(_ kind: PortProtocol) -> [(key: String, range: PortRange)] {
        enumerated().filter { $1.protocol == kind }.map { ("proxy.ports.\($0).bind_addr", $1.address) }
    }

    /// The entries of `proxy.ports` that terminate TLS, each with the path of its settings and its first port.
    public var withTLS: [(setting: String, number: UInt16, tls: PortTLS)] {
        enumerated().filter(\.element.tls.isEnabled).map { ("proxy.ports.\($0).tls", $1.address.numbers.lowerBound, $1.tls) }
    }
}

extension ServerConfig.Proxy {
    /// The ports that agents may claim.
    public var agentPorts: [ClosedRange<UInt16>] { ports.filter { $0.route == .agents && !$0.isUDP }.map(\.address.numbers) }
    public var agentUDPPorts: [ClosedRange<UInt16>] { ports.filter { $0.route == .agents && $0.isUDP }.map(\.address.numbers) }
}
