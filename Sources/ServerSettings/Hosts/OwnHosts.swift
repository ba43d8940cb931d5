// The names at which agents, clients, visitors who log in and other nodes reach the server itself. Whoever got the traffic of such a
// name could read their tokens. So no tenant's route and no claim may have one, and its TLS is never passed through.

import PikoBase
import PikoConfig

/// The server's own names.
public struct OwnHosts: Equatable, Sendable {
    /// The setting that gives each name.
    private var keys: [String: String] = [:]

    /// `server.domain`, or empty.
    let domain: String
    /// The host of `proxy.public_url`.
    public let usual: PublicHost
    let agentHost: String
    /// The names that clients may use with any endpoint.
    private let clientHosts: [String]

    public init(_ config: ServerConfig) {
        domain = config.server.domain
        usual = PublicHost(url: config.proxy.publicURL)
        agentHost = config.agentHost
        clientHosts = [usual.name, config.proxy.nodeTLS.serverName, config.proxy.advertiseAddress.host].map { $0.lowercased() }
        let named = [
            (domain.isEmpty ? "" : "\(ServerDomain.clientLabel).\(domain)", "server.domain"),
            (config.admin.advertiseAddress.host, "admin.advertise_addr"),
            (config.upstream.advertiseAddress.host, "upstream.advertise_addr"),
            (config.proxy.advertiseAddress.host, "proxy.advertise_addr"),
            (usual.name, "proxy.public_url"),
            (config.proxy.nodeTLS.serverName, "proxy.tls.client.server_name"), (config.upstream.host, "upstream.host"),
            (config.rules.hostName, "login.host"), (config.adminHost, AdminHost.key),
        ]
        for (text, key) in named { if let host = DomainName.normalised(text) { keys[host] = key } }
    }

    public var hasDomain: Bool { !domain.isEmpty }

    /// Whether the domain is one in which all owners have hosts.
    func isForAllOwners(domain name: String) -> Bool { !name.isEmpty && (name == domain || name == usual.domain) }

    /// Whether the host reaches endpoints without a route. Only one label may precede a domain: a deeper name may have been a removed
    /// tenant's. A name without a dot can't be anybody's site.
    func isForClients(_ host: String) -> Bool {
        let parent = DomainName.parent(host)
        return parent.isEmpty || clientHosts.contains(host) || isForAllOwners(domain: host) || isForAllOwners(domain: parent)
    }

    public var names: Set<String> { Set(keys.keys) }

    /// The setting that makes the host one of them, or nil. `host`: in lower case, without a final dot.
    public func key(of host: String) -> String? { keys[host] }

    /// Whether the server answers every request for the host, so that it leads to no endpoint.
    public func answersItself(_ host: String) -> Bool { keys[host] == "login.host" || keys[host] == AdminHost.key }

    /// Whether the server and the operator hold the same hosts in both.
    public static func areSame(in one: ServerConfig, _ other: ServerConfig) -> Bool {
        one.proxy.routes == other.proxy.routes && OwnHosts(one) == OwnHosts(other)
    }
}
