// What an endpoint's service speaks, as its agents announce it.

/// What an endpoint's service speaks.
public enum EndpointKind: String, CaseIterable, Sendable {
    case http
    case tcp
    /// TLS that ends at the service. Only such endpoints are passed through by server name.
    case tls
    case udp
}
