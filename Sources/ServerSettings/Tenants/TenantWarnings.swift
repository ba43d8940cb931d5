// Warns about tenants that accept each other's tokens, because they share a key or an identity provider.

public import PikoConfig

extension ServerConfig {
    public var warnings: [ConfigWarning] {
        let tenants = upstream.tenants
        // Only the first warnings are logged, and shared keys matter most.
        return Self.shared(tenants.enumerated().map { ("upstream.tenants.\($0).auth", $1.id, $1.auth) })
            + Self.shared(tenants.enumerated().map { ("upstream.tenants.\($0).proxy_auth", $1.id, $1.proxyAuth) })
            + RulesConfig.warnings(self) + ACMEWarnings.all(self) + weakSecrets
    }

    /// One warning for each tenant that accepts the tokens of an earlier tenant.
    private static func shared(_ all: [(path: String, tenant: String, auth: AuthConfig)]) -> [ConfigWarning] {
        var owners: [String: [Int]] = [:]
        var warnings: [ConfigWarning] = []
        for (index, entry) in all.enumerated() {
            let keys = entry.auth.keyTexts
            let other = keys.lazy.flatMap { owners[$0] ?? [] }.first { entry.auth.takesTokens(of: all[$0].auth) }
            if let other {
                warnings.append(
                    ConfigWarning(
                        key: entry.path,
                        message: """
                            "\(entry.tenant)" and "\(all[other].tenant)" use the same key, so tokens for one work for the other; \
                            give each its own key or audience
                            """))
            }
            for key in keys { owners[key, default: []].append(index) }
        }
        return warnings
    }
}

extension AuthConfig {
    /// The text of each key, and the URL of the key set.
    fileprivate var keyTexts: [String] { [hmacSecretKey, rsaPublicKey, ecdsaPublicKey, jwks.endpoint].filter { !$0.isEmpty } }

    /// Whether neither audience nor issuer tells their tokens apart.
    fileprivate func takesTokens(of other: AuthConfig) -> Bool {
        func differ(_ mine: String, _ theirs: String) -> Bool { !mine.isEmpty && !theirs.isEmpty && mine != theirs }
        return !differ(audience, other.audience) && !differ(issuer, other.issuer)
    }
}
