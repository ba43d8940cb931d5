// The names at which agents, clients, visitors who log in and other nodes reach the server itself. Whoever got the traffic of such a
// name could read their tokens. So no tenant's route and no claim may have one, and its TLS is never passed through.

import PikoBase
import PikoConfig

/// The server's own names.
public struct OwnHosts: Sendable {
    /// The setting that gives each name.
    private var keys: [String: String] = [:]

    public init(_ config: ServerConfig) {
        let domain = config.server.domain
        let named = [
            (domain.isEmpty ? "" : "\(ServerDomain.clientLabel).\(domain)", "server.domain"),
            (config.admin.advertiseAddress.host, "admin.advertise_addr"),
            (config.upstream.advertiseAddress.host, "upstream.advertise_addr"),
            (config.proxy.advertiseAddress.host, "proxy.advertise_addr"),
            (PublicHost(url: config.proxy.publicURL).name, "proxy.public_url"),
            (config.proxy.nodeTLS.serverName, "proxy.tls.client.server_name"), (config.upstream.host, "upstream.host"),
            (config.rules.hostName, "login.host"),
        ]
        for (text, key) in named { if let host = DomainName.normalised(text) { keys[host] = key } }
    }

    public var names: Set<String> { Set(keys.keys) }

    /// The setting that makes the host one of them, or nil. `host`: in lower case, without a final dot.
    public func key(of host: String) -> String? { keys[host] }
}
