// Ports that anyone on the network can use.

internal import PikoBase

extension ServerConfig {
    /// A port of the server that asks for neither a token nor a certificate, and admits all addresses.
    public struct OpenPort: Equatable, Sendable {
        /// "upstream", for example.
        public var name: String
        public var address: BindAddress
        /// What anyone can do there.
        public var risk: String
    }

    /// The ports that are open to the network, apart from gossip, which has a key instead of tokens.
    public var openPorts: [OpenPort] {
        let hasTenants = !upstream.tenants.isEmpty || !upstream.tenantsFolder.isEmpty
        let ports = [
            ("proxy", proxy.bindAddress, proxy.auth, proxy.tls, proxy.entrance, "send requests to every endpoint"),
            (
                "upstream", upstream.bindAddress, upstream.auth, upstream.tls, upstream.entrance,
                "serve any endpoint and receive its requests"
            ),
            ("admin", admin.bindAddress, admin.auth, admin.tls, admin.entrance, "see all endpoints, agents and clients"),
        ]
        return ports.compactMap { name, address, auth, tls, entrance, risk in
            let isProtected = auth.isEnabled || !tls.clientAuthorities.isEmpty || !entrance.allow.isEmpty || hasTenants && name != "admin"
            return isProtected || address.isLoopback ? nil : OpenPort(name: name, address: address, risk: risk)
        }
    }
}

extension BindAddress {
    /// Whether only this machine reaches it.
    var isLoopback: Bool {
        host == "localhost" || host == "::1" || IPAddress(text: Array(host.utf8).span)?.isIPv4 == true && host.hasPrefix("127.")
    }
}
