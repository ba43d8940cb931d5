// What a listener of the library announces and claims.

internal import PikoBase

/// What a listener tells the server about its endpoint. The token must permit the hosts and the port.
///
/// If a claim is refused, the listener fails with ``PikoError/refused(status:reason:)``. The `publicURL` of
/// ``PikoEvent/Kind/connected(server:transport:publicURL:)`` names the port that the endpoint got, or else its first host.
public struct PikoOffer: Hashable, Sendable {
    /// What the service speaks.
    public enum Kind: String, Sendable {
        case http, tcp
        /// TLS that ends in the application. The server passes it through by its server name.
        case tls
    }

    /// A public TCP port of the server.
    public enum Port: Hashable, Sendable {
        /// The port that the endpoint already has, or else a free one.
        case any
        case number(UInt16)
    }

    /// With `nil`, the server makes no assumption.
    public var kind: Kind?
    /// Host names that lead to the endpoint.
    public var hosts: [String]
    /// A port that leads to the endpoint.
    public var port: Port?

    /// Creates an offer. The default announces and claims nothing.
    public init(kind: Kind? = nil, hosts: [String] = [], port: Port? = nil) {
        self.kind = kind
        self.hosts = hosts
        self.port = port
    }

    func checked() throws(PikoError) -> EndpointOffer {
        if hosts.count > EndpointOffer.hostsMax {
            throw .invalidConfiguration(reason: "hosts: has more than \(EndpointOffer.hostsMax) hosts")
        }
        var offer = EndpointOffer(kind: kind.flatMap { EndpointKind(rawValue: $0.rawValue) })
        for host in hosts {
            guard let name = ClaimName.hostName(host) else {
                throw .invalidConfiguration(reason: "hosts: \"\(host)\" is not a host name (for example shop.example.com)")
            }
            offer.hosts.append(name)
        }
        switch port {
        case nil: break
        case .any: offer.port = .any
        case .number(0): throw .invalidConfiguration(reason: "port: is 0; use .any for a free port")
        case .number(let number): offer.port = .number(number)
        }
        return offer
    }
}
