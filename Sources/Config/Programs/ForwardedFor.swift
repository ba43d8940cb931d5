// The listener's key that says whom its service sees as the client.

/// The last address in the X-Forwarded-For header that a service gets.
public enum ForwardedFor: String, Sendable, SettingWord {
    case auto, server, visitor

    static let help = """
        HTTP only: whose address ends X-Forwarded-For. auto appends the visitor's address and sets X-Real-IP, if the server has a \
        domain or trusted_proxies. server appends the server's address. visitor sends only the visitor's address, and refuses TCP \
        streams.
        """
}

extension ListenerConfig {
    /// Whether strangers reach the service through a public port, and then seem to come from its own machine.
    public var makesStrangersLocal: Bool {
        !claims.port.isEmpty && proxyProtocol == .off && AddressText.isLoopback(address.host)
    }
}
