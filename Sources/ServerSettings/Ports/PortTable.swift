// The table of a node's ports. Binding, reloads, access checks, TLS and token keys all iterate over this table.

public import PikoBase
public import PikoConfig

/// The settings that every port has.
public struct PortSettings: Sendable {
    /// Selects the worker's handler for the port's connections.
    public let kind: ListenerKind
    public let address: BindAddress
    public let tls: PortTLS
    public let entrance: ServerConfig.Entrance
    public let auth: AuthConfig
    /// What anyone can do at the port if nothing protects it.
    let risk: String
    /// The time limit for a PROXY protocol header, a ClientHello and a TLS handshake. Zero means none.
    public var headerTimeout = Duration.seconds(10)
    /// False if the port's connections arrive at the proxy's socket.
    public var hasOwnSocket = true

    /// The configuration key of the address.
    public var addressKey: String { "\(kind.name).bind_addr" }

    /// All ports but those of `proxy.ports`, ordered by `ListenerKind.place`.
    public static func table(_ config: ServerConfig) -> [PortSettings] {
        let (proxy, upstream, admin) = (config.proxy, config.upstream, config.admin)
        return ListenerKind.allCases.compactMap { kind in
            switch kind {
            case .proxy:
                PortSettings(
                    kind: kind, address: proxy.bindAddress, tls: proxy.tls, entrance: proxy.entrance, auth: proxy.auth,
                    risk: "send requests to every endpoint", headerTimeout: proxy.http.readHeaderTimeout)
            case .upstream:
                PortSettings(
                    kind: kind, address: upstream.bindAddress, tls: config.upstreamTLS, entrance: upstream.entrance, auth: upstream.auth,
                    risk: "serve any endpoint and receive its requests", hasOwnSocket: !config.sharesPort)
            case .admin:
                PortSettings(
                    kind: kind, address: admin.bindAddress, tls: admin.tls, entrance: admin.entrance, auth: admin.auth,
                    risk: "see all endpoints, agents and clients")
            case .tcp, .udp: nil
            }
        }
    }
}
