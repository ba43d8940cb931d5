// The token that an agent, or `forward`, shows to the server, and the tenant that it is of.

/// A token, or where it is.
public struct TokenConfig: Equatable, Sendable {
    /// The tenant; empty: none.
    public var tenantID = ""
    /// Empty: none.
    public var token = ""
    /// Read for each connection: who renews the token writes a new file. Empty: none.
    public var file = ""

    public init() {}

    static let settings: [Setting<TokenConfig>] = [
        Setting(
            "tenant_id", \.tenantID, check: { $0.isEmpty ? nil : TenantRule.id($0) },
            "The tenant that owns the endpoints, if the server has tenants."),
        Setting(
            "token", \.token, check: TokenRule.token, isSecret: true, isGuard: true,
            "The token (JWT) to send to the server. Other local users can see flags, so prefer the configuration file or token_file."),
        Setting(
            "token_file", \.file, placeholder: "FILE", isGuard: true,
            """
            A file with the token. It is read for each connection, so you can renew the token without a restart. Surrounding \
            whitespace is ignored.
            """),
    ]

    func validate() throws(ConfigError) {
        if !token.isEmpty, !file.isEmpty { throw ConfigError("connect.token_file: connect.token is set, too") }
    }
}

/// Rules of the values above: what is wrong, or nil.
public enum TokenRule {
    /// A token goes into a header.
    @Sendable public static func token(_ text: String) -> String? {
        if text.utf8.count > 16_384 { return "is longer than 16384 bytes" }
        return text.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f && $0 != UInt8(ascii: ",") } ? nil : "is no token"
    }
}
