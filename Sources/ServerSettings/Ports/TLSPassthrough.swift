// Whether the proxy port passes TLS through. It can't ask those visitors for a token, so it never does for a private tenant.

/// The effect of `proxy.tls.passthrough` and of its default.
public enum TLSPassthrough: Sendable {
    case off
    case on

    public var isEnabled: Bool {
        get { self == .on }
        set { self = newValue ? .on : .off }
    }
}
