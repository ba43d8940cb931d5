// An entry of `proxy.issuers`: who signs the access tokens that a rule's `jwt` checks (docs/rules.md). Its keys open no port.

import PikoConfig

/// Rules name only its ID, so that no tenant or admin key supplies a URL.
public struct TokenIssuer: Equatable, Sendable {
    public var id = ""
    /// Only its issuer and its key set are used.
    public var auth = AuthConfig()

    package static let key = "proxy.issuers"
    private static let countMax = 64

    public init() {}

    /// Its keys travel to workers under the ID and one more character, in the place of a tenant's name.
    @Sendable static func checkID(_ text: String) -> String? {
        text.utf8.count <= 62 && TenantRule.id(text) == nil ? nil : "is not a name of 1 to 62 letters, digits, \"-\", \"_\" and \".\""
    }

    private static let settings: [Setting<TokenIssuer>] = [
        Setting("id", \.id, isRequired: true, check: checkID, "The name by which rules refer to the issuer."),
        Setting(
            "issuer", \.auth.issuer, isRequired: true, check: { isBlank($0) ? "is empty" : VisitorRule.line($0) },
            "The iss claim, exactly as the tokens state it."),
        Setting(
            "jwks.endpoint", \.auth.jwks.endpoint, placeholder: "URL", isRequired: true,
            check: { $0.isEmpty ? "is empty" : AuthRule.endpoint($0) },
            "The issuer's key set: https://HOST/PATH, file:///PATH or, on a trusted network, http://HOST/PATH."),
        Setting(
            "jwks.cache_ttl", \.auth.jwks.cacheTTL, check: Rule.notNegative,
            "How often to fetch the key set. A key that was removed from the set stays valid for this long. 0 means 1h."),
        Setting("jwks.timeout", \.auth.jwks.timeout, check: Rule.notNegative, "The timeout for fetching the key set. 0 means 10s."),
    ]

    static let list = SettingList<ServerConfig>(
        key, \.rules.issuers, new: { TokenIssuer() }, settings, "The issuers of the access tokens that rules check with jwt.")

    static func validate(_ issuers: [TokenIssuer]) throws(ConfigError) {
        if issuers.count > countMax { throw ConfigError("\(key): has more than \(countMax) entries; remove some") }
        for (index, issuer) in issuers.enumerated() where issuers[..<index].contains(where: { $0.id == issuer.id }) {
            throw ConfigError("\(key).\(index).id: \"\(issuer.id)\" is there twice")
        }
    }
}
