// Who may use a port: the keys that tokens are checked with, and what the tokens must say. The same keys for each of the server's
// ports. What is wrong with a key is found out by the program, which can read it; here is only text.

internal import PikoBase
public import PikoConfig

/// The tokens of a port.
public struct AuthConfig: Equatable, Sendable {
    /// The secret that tokens are signed with; that of the file takes its place when the files are read. Empty: none.
    public var hmacSecretKey = ""
    public var hmacSecretKeyFile = ""
    /// Further secrets, during a rotation, likewise.
    public var extraSecrets: [String] = []
    public var extraSecretFiles: [String] = []
    /// Public keys in PEM, likewise.
    public var rsaPublicKey = ""
    public var rsaPublicKeyFile = ""
    public var ecdsaPublicKey = ""
    public var ecdsaPublicKeyFile = ""
    public var audience = ""
    public var issuer = ""
    /// A token without endpoints is for none.
    public var requiresEndpoints = false
    /// Whether a start has set that, because the settings must state it and don't (`DomainDefaults`).
    var assumesRequiredEndpoints = false
    /// Tunnels go on when the time of their token is over.
    public var disablesDisconnectOnExpiry = false
    /// CORS preflights need no token: browsers never send one with them.
    public var allowsPreflight = false
    public var jwks = JWKS()

    public init() {}

    /// A set of keys that is published somewhere.
    public struct JWKS: Equatable, Sendable {
        /// The URL; empty: there is none.
        public var endpoint = ""
        /// Zero: `cacheTTLDefault`.
        public var cacheTTL = Duration.zero
        /// Zero: `timeoutDefault`.
        public var timeout = Duration.zero

        public static let cacheTTLDefault = Duration.seconds(3_600)
        public static let timeoutDefault = Duration.seconds(10)

        public init() {}

        /// How long keys are good for that a newer document lacks, and when a newer one is fetched.
        public var life: Duration { cacheTTL > .zero ? cacheTTL : Self.cacheTTLDefault }

        /// The longest time that fetching takes.
        public var timeLimit: Duration { timeout > .zero ? timeout : Self.timeoutDefault }

        /// The URL when it is to be fetched.
        public var httpURL: FetchURL? { FetchURL(endpoint) }

        /// The path of a `file:` URL; nil when the endpoint is another one.
        public var filePath: String? { AuthRule.filePath(endpoint) }
    }

    /// Whether the port is for those with tokens only.
    public var isEnabled: Bool {
        !hmacSecretKey.isEmpty || !hmacSecretKeyFile.isEmpty || !rsaPublicKey.isEmpty || !rsaPublicKeyFile.isEmpty
            || !ecdsaPublicKey.isEmpty
            || !ecdsaPublicKeyFile.isEmpty || !jwks.endpoint.isEmpty
    }

    /// Whether somebody else may sign its tokens, and for other purposes too.
    var trustsIssuer: Bool {
        ![rsaPublicKey, rsaPublicKeyFile, ecdsaPublicKey, ecdsaPublicKeyFile, jwks.endpoint, issuer].allSatisfy(\.isEmpty)
    }

    /// Marks the secret of a port that a mistake in the configuration has closed.
    static let closedMark = "closed-by-a-mistake-"

    /// Whether nobody may use the port, not even devices of a fleet.
    public var isClosed: Bool { hmacSecretKey.hasPrefix(Self.closedMark) }

    /// Without the extra secrets of a rotation.
    public var mainKeys: [String] { [hmacSecretKey, rsaPublicKey, ecdsaPublicKey, jwks.endpoint] }

    /// The keys that name where tokens' keys come from and are set.
    private var sources: [String] {
        [
            ("hmac_secret_key", hmacSecretKey), ("hmac_secret_key_file", hmacSecretKeyFile), ("rsa_public_key", rsaPublicKey),
            ("rsa_public_key_file", rsaPublicKeyFile), ("ecdsa_public_key", ecdsaPublicKey),
            ("ecdsa_public_key_file", ecdsaPublicKeyFile), ("jwks.endpoint", jwks.endpoint),
        ].filter { !$0.1.isEmpty }.map(\.0)
    }

    /// Kinds of keys that stand in the configuration, or in a file that it names.
    public enum KeyKind: Sendable { case secret, rsa, ecdsa }

    /// The keys that are set, and where each comes from, for messages: its setting, and its file. `path` is that of these settings.
    public func keys(_ path: String) -> [(kind: KeyKind, text: String, source: String)] {
        let all = [
            (KeyKind.secret, hmacSecretKey, "hmac_secret_key", hmacSecretKeyFile), (.rsa, rsaPublicKey, "rsa_public_key", rsaPublicKeyFile),
            (.ecdsa, ecdsaPublicKey, "ecdsa_public_key", ecdsaPublicKeyFile),
        ]
        return all.filter { !$0.1.isEmpty }.map { kind, text, name, file in
            (kind, text, file.isEmpty ? "\(path).\(name)" : "\(path).\(name)_file: \(file)")
        } + extraSecrets.map { (.secret, $0, "\(path).extra_hmac_secret_keys") }
    }

    /// Rules that concern more than one key.
    func validate(_ path: String) throws(ConfigError) {
        let sources = sources
        if !jwks.endpoint.isEmpty, sources.count > 1 {
            throw ConfigError("\(path): jwks.endpoint and \(sources[0]) can't both be set")
        }
        let extras = max(extraSecrets.count, extraSecretFiles.count)
        if extras > 0, hmacSecretKey.isEmpty, hmacSecretKeyFile.isEmpty {
            throw ConfigError("\(path): extra HMAC secrets need hmac_secret_key or hmac_secret_key_file")
        }
        if extras > 7 { throw ConfigError("\(path): has more than 7 extra HMAC secrets; remove the oldest") }
        guard sources.isEmpty else { return }
        // Whoever writes one of these thinks that the port is closed.
        for (key, isSet) in [
            ("audience", !audience.isEmpty), ("issuer", !issuer.isEmpty), ("require_endpoints", requiresEndpoints),
        ] where isSet {
            throw ConfigError("\(path).\(key): is set without a key, so anyone could use the port; add a key")
        }
    }

    /// Puts the keys of the files where the others are.
    public mutating func readFiles<Failure: Error>(
        _ path: String, _ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]
    ) throws(ConfigError) {
        try Self.read(hmacSecretKeyFile, into: &hmacSecretKey, "\(path).hmac_secret_key", read)
        try Self.read(rsaPublicKeyFile, into: &rsaPublicKey, "\(path).rsa_public_key", read)
        try Self.read(ecdsaPublicKeyFile, into: &ecdsaPublicKey, "\(path).ecdsa_public_key", read)
        if extraSecretFiles.isEmpty { return }
        guard extraSecrets.isEmpty else { throw ConfigError("\(path).extra_hmac_secret_key_files: extra_hmac_secret_keys is set, too") }
        for file in extraSecretFiles { extraSecrets.append(try SecretFile.read(file, "\(path).extra_hmac_secret_key_files", read)) }
    }

    private static func read<Failure: Error>(
        _ file: String, into key: inout String, _ path: String, _ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]
    ) throws(ConfigError) {
        guard !file.isEmpty else { return }
        guard key.isEmpty else { throw ConfigError("\(path)_file: \(path) is set, too") }
        key = try SecretFile.read(file, "\(path)_file", read)
    }
}

extension AuthConfig {
    /// The keys of a port. Only where there are endpoints can they be required.
    static func settings(hasEndpoints: Bool, hasTunnels: Bool) -> [Setting<AuthConfig>] {
        [
            Setting(
                "hmac_secret_key", \.hmacSecretKey, isSecret: true, isGuard: true,
                """
                The secret that verifies HS256, HS384 and HS512 tokens. With any key set, the port requires a valid token \
                (docs/tokens.md). Other local users can see flags, so prefer the configuration file or hmac_secret_key_file.
                """),
            Setting(
                "hmac_secret_key_file", \.hmacSecretKeyFile, placeholder: "FILE", traits: .file, isGuard: true,
                "A file with the HMAC secret. Surrounding whitespace is ignored. Reloaded when it changes."),
            Setting(
                "extra_hmac_secret_keys", list: \.extraSecrets, placeholder: "SECRET", traits: .admitsHolder, isSecret: true,
                "Further secrets that verify tokens, so that you can rotate the secret without an outage."),
            Setting(
                "extra_hmac_secret_key_files", list: \.extraSecretFiles, placeholder: "FILE", traits: .file,
                "Files with such secrets. Reloaded when they change."),
            Setting(
                "rsa_public_key", \.rsaPublicKey, isGuard: true,
                "The RSA public key (PEM, at least 2048 bits) that verifies RS256, RS384 and RS512 tokens."),
            Setting(
                "rsa_public_key_file", \.rsaPublicKeyFile, placeholder: "FILE", traits: .file, isGuard: true,
                "A file with the RSA public key. Reloaded when it changes."),
            Setting(
                "ecdsa_public_key", \.ecdsaPublicKey, isGuard: true,
                "The ECDSA public key (PEM) that verifies ES256, ES384 or ES512 tokens."),
            Setting(
                "ecdsa_public_key_file", \.ecdsaPublicKeyFile, placeholder: "FILE", traits: .file, isGuard: true,
                "A file with the ECDSA public key. Reloaded when it changes."),
            Setting(
                "jwks.endpoint", \.jwks.endpoint, check: AuthRule.endpoint, isGuard: true,
                """
                The URL of a key set (JWKS) to use instead of single keys: file:///PATH, https://HOST/PATH or http://HOST/PATH. \
                https uses the system's CAs. With http, anyone on the network path can replace the keys.
                """),
            Setting(
                "jwks.cache_ttl", \.jwks.cacheTTL, check: Rule.notNegative,
                "How often to fetch the key set. A key that was removed from the set stays valid for this long. 0 means 1h."),
            Setting("jwks.timeout", \.jwks.timeout, check: Rule.notNegative, "The timeout for fetching the key set. 0 means 10s."),
            Setting("audience", \.audience, isGuard: true, "Require this value in the token's aud claim. Not checked if empty."),
            Setting("issuer", \.issuer, isGuard: true, "Require this value as the token's iss claim. Not checked if empty."),
        ]
            + (hasEndpoints
                ? [
                    Setting(
                        "require_endpoints", \.requiresEndpoints, isGuard: true,
                        "Reject tokens that list no endpoints in piko.endpoints. By default, such tokens permit all endpoints.")
                ] : [])
            + (hasTunnels
                ? [
                    Setting(
                        "disable_disconnect_on_expiry", \.disablesDisconnectOnExpiry,
                        "Keep a tunnel open after its token expires.")
                ]
                : [
                    Setting(
                        "disable_disconnect_on_expiry", \.disablesDisconnectOnExpiry,
                        "Accepted for compatibility; has no effect. This port never closes connections when a token expires.")
                ])
            + (hasEndpoints && !hasTunnels
                ? [
                    Setting(
                        "allow_preflight", \.allowsPreflight,
                        """
                        Allow CORS preflights (OPTIONS requests with Origin and Access-Control-Request-Method) without a token. \
                        Pages on other origins need this, because browsers send preflights without credentials.
                        """)
                ] : [])
    }
}

/// Rules of the values above: what is wrong, or nil.
enum AuthRule {
    @Sendable static func endpoint(_ text: String) -> String? {
        if text.isEmpty { return nil }
        if filePath(text) != nil { return nil }
        if FetchURL(text) != nil { return nil }
        return "is not a key set URL (file:///PATH, https://HOST/PATH or http://HOST/PATH)"
    }

    static func filePath(_ text: String) -> String? {
        guard text.hasPrefix("file:") else { return nil }
        var path = text.dropFirst("file:".count)
        if path.hasPrefix("//") {
            path = path.dropFirst(2)
            if path.hasPrefix("localhost/") { path = path.dropFirst("localhost".count) }
        }
        guard path.hasPrefix("/"), path.utf8.count > 1, !path.utf8.contains(0), !path.contains("%") else { return nil }
        return String(path)
    }
}
