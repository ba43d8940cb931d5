// The server's settings for who may visit endpoints: the login host, its keys and providers, and the operator's rules (docs/visitors.md).

internal import PikoBase
internal import PikoConfig

/// An OpenID Connect provider.
public struct LoginProvider: Equatable, Sendable {
    public var id = ""
    public var issuer = ""
    public var clientID = ""
    public var clientSecret = ""
    public var clientSecretFile = ""
    /// Empty: the usual ones.
    public var scopes: [String] = []
    public var groupsClaim = "groups"
    /// Whether an address counts although the provider does not say that it has verified it.
    public var trustsEmail = false
    /// Whether it counts even if the provider calls it unverified.
    public var trustsUnverifiedEmail = false
    /// A file. Empty: the system's CAs.
    public var rootAuthorities = ""

    public static let rootsBytesMax = 1 << 20

    public init() {}

    public var scope: String {
        scopes.isEmpty ? "openid email profile" : (["openid"] + scopes.filter { $0 != "openid" }).joined(separator: " ")
    }
    public var isGoogle: Bool { issuer == "https://accounts.google.com" }

    /// Whether secrets may be sent to the URL: it has TLS, or stays on this machine.
    public static func isSafe(_ text: String) -> Bool {
        guard let server = FetchURL(text)?.server else { return false }
        return server.isSecure || ["localhost", "::1"].contains(server.host) || IPAddress(text: server.host)?.ipv4.map { $0 >> 24 } == 127
    }

    static let settings: [Setting<LoginProvider>] = [
        Setting("id", \.id, isRequired: true, check: VisitorRule.providerID, "The name by which rules refer to the provider."),
        Setting(
            "issuer", \.issuer, placeholder: "URL", isRequired: true,
            check: { isSafe($0) && !$0.contains("?") ? nil : "is not an https URL (for example https://accounts.google.com)" },
            "The provider's issuer, exactly as its tokens state it."),
        Setting(
            "client_id", \.clientID, isRequired: true, check: { $0.isEmpty ? "is empty" : VisitorRule.line($0) },
            "The client ID that the provider gave to Piko."),
        Setting(
            "client_secret", \.clientSecret, placeholder: "SECRET", check: VisitorRule.line, isSecret: true,
            "The client secret. A public client has none."),
        Setting("client_secret_file", \.clientSecretFile, placeholder: "FILE", traits: .file, "A file that contains client_secret."),
        Setting(
            "scopes", list: \.scopes, placeholder: "SCOPE", check: { $0.contains(" ") ? "contains a space" : VisitorRule.line($0) },
            "The scopes to request. Defaults to openid, email and profile, plus groups if the rule names groups and the provider offers it."
        ),
        Setting("groups_claim", \.groupsClaim, check: VisitorRule.line, "The claim that lists a visitor's groups, such as roles."),
        Setting(
            "trust_email", \.trustsEmail,
            "Accept email addresses that come without email_verified. Set it only if users can't choose their address at the provider."),
        Setting(
            "trust_unverified_email", \.trustsUnverifiedEmail,
            "Like trust_email, but also accept addresses that the provider calls unverified."),
        Setting(
            "root_cas", \.rootAuthorities, placeholder: "FILE", traits: .file,
            "The CAs (PEM) of the provider's certificates. Defaults to the system's."),
    ]
}

/// Login and rules.
public struct RulesConfig: Equatable, Sendable {
    /// The login host, with a port if it needs one. Empty: there is no login.
    public var host = ""
    public var keys: [String] = []
    public var keyFiles: [String] = []
    public var sessionLifetime = Duration.seconds(12 * 3_600)
    public var providers: [LoginProvider] = []
    public var issuers: [TokenIssuer] = []
    /// The list of `rules`, or of `endpoints` (`RuleKey`).
    public var endpoints: [EndpointRule] = []

    public static let sessionLifetimeMax = Duration.seconds(90 * 86_400)

    public init() {}

    /// The login host in lower case, without its port.
    public var hostName: String { host.prefix { $0 != ":" }.lowercased() }
    public var callbackURL: String { "https://\(host)/_piko/callback" }

    /// Workers never talk to providers.
    var withoutClientSecrets: RulesConfig {
        var rest = self
        for index in providers.indices { rest.providers[index].clientSecret = "" }
        return rest
    }

    static let settings = loginSettings + ruleSettings

    private static let loginSettings: [Setting<RulesConfig>] = [
        Setting(
            "login.host", \.host, placeholder: "HOST", check: checkHost,
            "The host that logs visitors in (docs/visitors.md). It must reach the proxy port over HTTPS. No agent can serve it."),
        Setting(
            "login.keys", list: \.keys, placeholder: "SECRET", traits: .admitsHolder, check: checkKey, isSecret: true,
            "Secrets that encrypt login cookies, the same on every node. The first encrypts and all decrypt. piko token key creates one."),
        Setting("login.key_files", list: \.keyFiles, placeholder: "FILE", traits: .file, "Files that each contain one of login.keys."),
        Setting(
            "login.session_lifetime", \.sessionLifetime,
            check: { (.seconds(1)...sessionLifetimeMax).contains($0) ? nil : "is not between 1s and 90 days" },
            "How long a login lasts. A change of a visitor's groups at the provider takes effect at the next login."),
    ]

    private static let ruleSettings: [Setting<RulesConfig>] = RuleKey.settings(
        \RulesConfig.endpoints,
        rules: """
            Guards, limits and header changes for endpoints (docs/rules.md). Every rule that matches applies. In a file, each has match \
            and other keys. As a flag, write match=NAME&KEY=VALUE.
            """,
        endpoints: "The older form of rules, in which the first entry that matches applies. Each of the two keys replaces the other.")

    static let list = SettingList<ServerConfig>(
        "login.providers", \.rules.providers, new: { LoginProvider() }, LoginProvider.settings,
        "OpenID Connect providers for SSO. Users, and an agent's --allow-email and --allow-domain, use the first one.")

    @Sendable private static func checkHost(_ text: String) -> String? {
        let parts = text.split(separator: ":", omittingEmptySubsequences: false)
        let isHost = TenantRule.domain(String(parts[0])) == nil && IPAddress(text: String(parts[0])) == nil
        return text.isEmpty || isHost && (parts.count == 1 || parts.count == 2 && UInt16(parts[1]) != nil)
            ? nil : "is not a host name (for example login.piko.example.com)"
    }

    @Sendable private static func checkKey(_ text: String) -> String? {
        text.utf8.count >= 32 ? VisitorRule.line(text) : "is shorter than 32 characters; create one with piko token key"
    }

    mutating func readFiles<Failure: Error>(_ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]) throws(ConfigError) {
        for path in keyFiles {
            let key = try SecretFile.read(path, "login.key_files", read)
            if let problem = Self.checkKey(key) { throw ConfigError("login.key_files: \(path): the key \(problem)") }
            keys.append(key)
        }
        if keys.count > 8 { throw ConfigError("login.key_files: has more than 8 keys; remove old ones") }
        for (index, provider) in providers.enumerated() where !provider.rootAuthorities.isEmpty {
            // Each helper reads the file anew.
            do throws(Failure) {
                _ = try read(provider.rootAuthorities, LoginProvider.rootsBytesMax)
            } catch {
                throw ConfigError("login.providers.\(index).root_cas: \(error)")
            }
        }
        for (index, provider) in providers.enumerated() where !provider.clientSecretFile.isEmpty {
            let key = "login.providers.\(index).client_secret_file"
            guard provider.clientSecret.isEmpty else { throw ConfigError("\(key): client_secret is set too; remove one of them") }
            providers[index].clientSecret = try SecretFile.read(provider.clientSecretFile, key, read)
            if let problem = VisitorRule.line(providers[index].clientSecret) { throw ConfigError("\(key): the secret \(problem)") }
        }
    }

    static func validate(_ config: ServerConfig) throws(ConfigError) {
        let rules = config.rules
        if !rules.host.isEmpty || !rules.providers.isEmpty || !rules.keys.isEmpty || !rules.keyFiles.isEmpty {
            if rules.host.isEmpty { throw ConfigError("login.host: is missing; name the host that logs visitors in") }
            if rules.providers.isEmpty { throw ConfigError("login.providers: is missing; add an OpenID Connect provider") }
            if rules.keys.isEmpty, rules.keyFiles.isEmpty {
                throw ConfigError("login.key_files: is missing; create a key with piko token key")
            }
            if rules.hostName == config.upstream.host.lowercased() {
                throw ConfigError("login.host: is upstream.host; choose another name")
            }
            // Browsers send a host's cookies to all its ports.
            if let index = config.proxy.ports.firstIndex(where: { $0.route == .agents && $0.tls.isEnabled }) {
                throw ConfigError("proxy.ports.\(index).tls: an agent that claims this port could read visitors' login cookies; remove tls")
            }
        }
        for (index, provider) in rules.providers.enumerated() where rules.providers[..<index].contains(where: { $0.id == provider.id }) {
            throw ConfigError("login.providers.\(index).id: \"\(provider.id)\" is there twice")
        }
        try TokenIssuer.validate(rules.issuers)
        if let problem = problem(rules.endpoints, of: nil, config) { throw ConfigError("\(rules.endpoints.key): \(problem)") }
    }

    private static let clusterKeyProblem =
        "rules need a cluster key, so that nodes can prove their checks; set cluster.gossip.secret_key_files"

    private static func lacksClusterKey(_ config: ServerConfig) -> Bool {
        !config.cluster.join.isEmpty && config.cluster.gossip.secretKeys.isEmpty && config.cluster.gossip.secretKeyFiles.isEmpty
    }

    /// A start goes on with these. Without a cluster key, the node refuses other nodes' requests for protected endpoints.
    static func mistakes(_ config: ServerConfig) -> [ToleratedError] {
        let isUnproven = !config.rules.endpoints.isEmpty && lacksClusterKey(config)
        let key = config.rules.endpoints.key
        return (isUnproven ? [ToleratedError(key, "\(key): \(clusterKeyProblem)")] : [])
            + lists(config).flatMap { RuleMistakes($0.rules, prefix: $0.prefix, config).errors }
    }

    /// Lists that are in use, but don't do what they say. The issuer of a stored tenant's rule may have been removed.
    static func problems(_ config: ServerConfig) -> [String] {
        let stored = config.upstream.tenants.filter { $0.source == .record && $0.endpoints.addsUp }
        return FirstMatchList.all(in: config).flatMap(\.warnings)
            + stored.flatMap { RuleMistakes($0.endpoints, prefix: "upstream.tenants.\($0.id).", config).errors.map(\.message) }
    }

    /// `readFiles` has put each file's key after the inline ones.
    var keyWarnings: [ConfigWarning] {
        guard !keyFiles.isEmpty, keys.count > keyFiles.count else { return [] }
        let message = "is set beside login.key_files and comes first, so new key files revoke no session; set login.keys to []"
        return [ConfigWarning(key: "login.keys", message: message)]
    }

    /// What `check` says about the rules that do less for a tenant's endpoint than for others.
    public static func noteOnTenants(_ config: ServerConfig) -> String? {
        guard !config.server.domain.isEmpty else { return nil }
        let giving = config.rules.endpoints.filter { $0.givesValues || $0.waivesToken || $0.hasForwardAuth || $0.servesCallers }
        guard let match = giving.first(where: { !$0.match.contains("/") })?.match else { return nil }
        return """
            \(config.rules.endpoints.key): "\(match)" names no tenant, so it replaces no tenant's token and sets no request header for a \
            tenant; if you want that, write a rule for "TENANT/\(match)"
            """
    }

    /// The operator's list and those of the tenants.
    private static func lists(_ config: ServerConfig) -> [(prefix: String, rules: [EndpointRule])] {
        [("", config.rules.endpoints)]
            + config.upstream.tenants.enumerated().filter { !$1.endpoints.isEmpty }.map { index, tenant in
                ("upstream.tenants.\(tenant.isFromFile ? tenant.id : String(index)).", tenant.endpoints)
            }
    }

    /// At a start: a list that came out empty admits nobody, because it is unknown what it should have guarded.
    static func closeEmptyLists(_ config: inout ServerConfig) {
        func close(_ rules: inout [EndpointRule], _ prefix: String, _ errors: inout [ToleratedError]) {
            let keys = [prefix + RuleKey.rules, prefix + RuleKey.endpoints]
            guard rules.isEmpty, let index = errors.firstIndex(where: { keys.contains($0.key) }) else { return }
            rules = [.closed]
            errors[index].closesPort = true
        }
        var errors = config.tolerated
        close(&config.rules.endpoints, "", &errors)
        for index in config.upstream.tenants.indices {
            close(&config.upstream.tenants[index].endpoints, "upstream.tenants.\(index).", &errors)
        }
        config.tolerated = errors
    }

    /// What keeps the operator's or a tenant's rules from working with the rest of the configuration.
    static func problem(_ rules: [EndpointRule], of tenant: TenantConfig?, _ config: ServerConfig) -> String? {
        if rules.isEmpty { return nil }
        if rules.count > EndpointRule.countMax { return "has more than \(EndpointRule.countMax) entries; merge some with *" }
        if tenant != nil, lacksClusterKey(config) { return clusterKeyProblem }
        for rule in rules {
            if rule.hasLogin, !config.rules.providers.contains(where: { $0.id == rule.login.provider }) {
                return "\"\(rule.match)\" names the provider \"\(rule.login.provider)\", which is not in login.providers"
            }
            if rule.acceptsUsers, config.rules.providers.isEmpty {
                return "\"\(rule.match)\" has token: or_user, but nobody can log in; set login.providers, or write token: required"
            }
            if tenant != nil, ([rule.match, rule.forwardAuth.endpointID] + rule.except).contains(where: { $0.contains("/") }) {
                return "\"\(rule.match)\" can only name the tenant's own endpoints; write them without a tenant"
            }
            // Workers get the tenants separately, so the operator's rule can't depend on them here.
            if rule.requiresToken, !config.proxy.auth.isEnabled, tenant?.proxyAuth.isEnabled == false {
                return "\"\(rule.match)\" requires a token, but no key could check it; set proxy_auth"
            }
        }
        return nil
    }

    /// What would keep a rule of `piko rules` from working.
    public static func problemOfAddedRules(_ config: ServerConfig) -> String? { lacksClusterKey(config) ? clusterKeyProblem : nil }

    /// Whether the operator or a tenant has rules.
    public static func areUsed(by config: ServerConfig) -> Bool {
        !config.rules.endpoints.isEmpty || config.upstream.tenants.contains { !$0.endpoints.isEmpty }
    }
}
