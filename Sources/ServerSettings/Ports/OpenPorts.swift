// Ports that anyone on the network can use.

public import PikoBase
public import PikoConfig

extension ServerConfig {
    /// A port of the server that asks for neither a token nor a certificate, and admits all addresses.
    public struct OpenPort: Equatable, Sendable {
        public var kind: ListenerKind
        /// "upstream", for example.
        public var name: String { "\(kind.name)" }
        public var address: BindAddress
        /// What anyone can do there.
        public var risk: String
    }

    /// The ports that are open to the network, apart from gossip, which has a key instead of tokens.
    public var openPorts: [OpenPort] {
        PortSettings.table(self).compactMap { port in
            isProtected(port) || port.address.isLoopback ? nil : OpenPort(kind: port.kind, address: port.address, risk: port.risk)
        }
    }

    func isProtected(_ port: PortSettings) -> Bool {
        port.auth.isEnabled || !port.tls.clientAuthorities.isEmpty || !port.entrance.allow.isEmpty
            || upstream.hasFileTenants && port.kind.carriesTraffic || fleet.isEnabled && port.kind == .upstream
    }
}

extension BindAddress {
    /// Whether only this machine reaches it.
    var isLoopback: Bool { AddressText.isLoopback(host) }
}
