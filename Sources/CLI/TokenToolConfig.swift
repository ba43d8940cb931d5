// What `piko token create` and `piko token inspect` are told.

internal import PikoBase
internal import PikoConfig
internal import PikoServerSettings

/// The token that `piko token create` makes.
struct TokenCreationConfig: Configuration {
    var keyFile = ""
    var endpoints: [String] = []
    /// Zero: the token never expires.
    var expires = Duration.seconds(86_400)
    var subject = ""
    var id = ""
    var issuer = ""
    var audience = ""
    var tunnelsMax = TenantLimit()
    var endpointsMax = TenantLimit()
    var streamsMax = TenantLimit()
    var requestRateMax = TenantLimit()
    var hosts: [String] = []
    var ports: [String] = []
    var claimsMax = TenantLimit()

    init() {}

    static let schema = Schema<TokenCreationConfig>([
        Setting(
            "key_file", \.keyFile, placeholder: "FILE",
            """
            The file with the signing key: the server's secret (hmac_secret_key), or a PEM private key without a passphrase. The key \
            determines the algorithm: HS256, RS256, ES256, ES384, ES512 or EdDSA.
            """),
        Setting(
            "endpoint", list: \.endpoints, placeholder: "ENDPOINT",
            check: { $0.dropLast($0.hasSuffix("*") ? 1 : 0).contains("*") ? "may have a \"*\" only at its end" : nil },
            isGuard: true,
            """
            An endpoint that the token permits. "team-a-*" permits every name that starts with team-a-. By default, the token \
            permits all endpoints.
            """),
        Setting(
            "host", list: \.hosts, placeholder: "HOST", check: ClaimRule.hostPattern,
            "A custom domain that the agent may claim. *.example.com permits every host below example.com. None by default."),
        Setting(
            "port", list: \.ports, placeholder: "PORTS", check: ClaimRule.ports,
            "A port that the agent may claim: a number, a range such as 20000-20009, or any. By default, it may claim none."),
        Setting("max_claims", \.claimsMax, "How many hosts and ports the token's owner may hold in the whole cluster. Defaults to 32."),
        Setting(
            "expires", \.expires, check: Rule.notNegative,
            "How long the token is valid. 0 means that it never expires."),
        Setting("sub", \.subject, "The token's owner (sub claim). Tokens with the same owner share limits and can be revoked together."),
        Setting("jti", \.id, "A unique ID (jti claim), so that you can revoke this token alone."),
        Setting("issuer", \.issuer, "The iss claim, if the server requires one."),
        Setting("audience", \.audience, "The aud claim, if the server requires one."),
        Setting("max_tunnels", \.tunnelsMax, "The maximum number of tunnels per node for agents with this token. No limit by default."),
        Setting(
            "max_endpoints", \.endpointsMax,
            "The maximum number of endpoints per node for agents with this token. No limit by default."),
        Setting(
            "max_streams", \.streamsMax,
            "The maximum number of concurrent requests and TCP connections per node for this token. No limit by default."),
        Setting(
            "max_request_rate", \.requestRateMax,
            "The maximum number of requests per second and node for this token. No limit by default."),
    ])

    func validate() throws(ConfigError) {}
}

/// The token that `piko token inspect` reads.
struct TokenInspectionConfig: Configuration {
    var tokenFile = "/dev/stdin"
    var keyFile = ""

    init() {}

    static let schema = Schema<TokenInspectionConfig>([
        Setting("token_file", \.tokenFile, placeholder: "FILE", "The file with the token."),
        Setting(
            "key_file", \.keyFile, placeholder: "FILE",
            "Verify the signature with the secret or PEM public key in this file. By default, the signature is not checked."),
    ])

    func validate() throws(ConfigError) {}
}
