// Tenants of the server: each with keys of its own, and endpoints in a namespace of its own.

internal import PikoBase
internal import PikoConfig

/// One tenant. Its endpoints are called "TENANT/ENDPOINT" wherever all tenants' are seen.
public struct TenantConfig: Equatable, Sendable {
    /// Where its settings are kept.
    public enum Source: Sendable {
        /// The server's settings, or a file in `upstream.tenants_dir`.
        case file
        /// `piko tenants`, or the API.
        case record
    }

    public var id = ""
    /// The tokens of its agents.
    @CopyOnWrite public var auth = AuthConfig()
    /// The tokens of those who use its endpoints; not enabled: those of the proxy port count.
    @CopyOnWrite public var proxyAuth = AuthConfig()
    /// What follows the endpoint's label in a host of the tenant's: "acme.example.com".
    public var domains: [String] = []
    /// Where clients reach its endpoints; "*" stands for the endpoint. Empty: unknown.
    public var publicURL = ""
    public var routes: [HostRoute] = []
    /// Its `rules`, or its `endpoints` (`RuleKey`).
    public var endpoints: [EndpointRule] = []
    public var limits = Limits()
    /// The hosts and ports that its agents may claim.
    public var claims = TenantClaims()
    /// The addresses that its agents and its clients may have.
    public var access = AccessLists()
    public var proxyAccess = AccessLists()
    /// Whether anyone may use its endpoints without a token.
    public var isPublic = false
    /// Whether its agents and clients are refused.
    public var isSuspended = false
    /// Whether it comes from `upstream.tenants_dir`.
    public internal(set) var isFromFile = false
    /// The random ID of a tenant that is a record. Empty for tenants from configuration files.
    public var ownerID = ""
    /// When such a tenant was created, in seconds since 1970.
    public var created = 0
    /// Whether it is a record that has taken over from a file, and the ID that the file had.
    public var isAdopted = false
    public var adoptedFileID = ""
    /// The URLs of a record's key sets that root has chosen. They may lead to a file or to a private address.
    public var trustedKeySets: [String] = []

    public var source: Source { ownerID.isEmpty ? .file : .record }
    /// Whether its devices and totals are those of a file.
    public var beganAsFile: Bool { source == .file || isAdopted }

    /// What its devices' keys are derived from, so that a later tenant of this name admits none of them.
    public var fleetScope: String { beganAsFile ? id : "\(id)/\(ownerID)" }

    /// The same tenant, marked as one from `upstream.tenants_dir`.
    public var inFile: TenantConfig {
        var tenant = self
        tenant.isFromFile = true
        return tenant
    }

    public init() {}

    /// Blocks of addresses. An empty `allow` means all addresses.
    public struct AccessLists: Equatable, Sendable {
        public var allow: [String] = []
        public var deny: [String] = []

        public init() {}

        public init(_ port: ServerConfig.Entrance) {
            allow = port.allow
            deny = port.deny
        }

        static func settings(_ who: String) -> [Setting<AccessLists>] {
            [
                Setting(
                    "allow", list: \.allow, placeholder: "BLOCK", check: Rule.addressBlock, isGuard: true,
                    "Allow the tenant's \(who) to connect only from these addresses. An empty list is an error."),
                Setting(
                    "deny", list: \.deny, placeholder: "BLOCK", check: Rule.addressBlock, isGuard: true,
                    "Reject the tenant's \(who) if they connect from these addresses."),
            ]
        }
    }

    /// What all of a tenant's agents and clients may use together, of each node.
    public struct Limits: Equatable, Sendable {
        /// Agents' sessions, and endpoints that have one.
        public var tunnelsMax = TenantLimit()
        public var endpointsMax = TenantLimit()
        /// Requests that are served and TCP connections, and how many begin in a second.
        public var streamsMax = TenantLimit()
        public var requestRateMax = TenantLimit()
        /// Bytes a second, in both directions together.
        public var byteRateMax = TenantLimit()

        public init() {}

        static let settings: [Setting<Limits>] = [
            Setting(
                "max_tunnels", \.tunnelsMax,
                "The tenant's maximum number of tunnels per node. Extra agents get 429. No limit by default."),
            Setting(
                "max_endpoints", \.endpointsMax,
                "The tenant's maximum number of connected endpoints per node. Agents for extra endpoints get 429. No limit by default."),
            Setting(
                "max_streams", \.streamsMax,
                """
                The tenant's maximum number of concurrent requests and TCP connections per node. Extra ones get 429. No limit by \
                default.
                """),
            Setting(
                "max_request_rate", \.requestRateMax,
                """
                The tenant's maximum number of new requests and TCP connections per second and node. Extra ones get 429. No limit by \
                default.
                """),
            Setting(
                "max_byte_rate", \.byteRateMax,
                """
                The tenant's bandwidth limit, in bytes per second and node, for both directions together. Faster traffic waits. No limit \
                by default.
                """
            ),
        ]
    }

    /// Bytes of all values of a tenant, and of one value. They must fit into one message to a worker.
    static let textBytesMax = 120_000
    static let valueBytesMax = 65_536
    static let domainsMax = 1_024
    /// Tenants of a server.
    public static let countMax = 4_096

    private static let ruleSettings: [Setting<TenantConfig>] = RuleKey.settings(
        \TenantConfig.endpoints, rules: "Like rules, for the tenant's own endpoints. The operator's rules apply as well.",
        endpoints: "The older form of the tenant's rules, in which the first entry that matches applies.")

    static let settings: [Setting<TenantConfig>] =
        [
            Setting(
                "id", \.id, isRequired: true, check: TenantRule.id,
                """
                The tenant's name, which agents and clients send in x-piko-tenant-id. Up to 63 characters: a-z, A-Z, 0-9, "-", "_" \
                and ".".
                """),
            Setting(
                "domains", list: \.domains, placeholder: "DOMAIN", check: TenantRule.domain,
                """
                The tenant's custom domains. With acme.example.com, requests for ENDPOINT.acme.example.com go to this tenant's ENDPOINT. An \
                x-piko-tenant-id header can name another tenant there only if server.domain is not set.
                """),
            Setting(
                "public_url", \.publicURL, placeholder: "URL", check: Rule.publicURL,
                "Like proxy.public_url, for the tenant's endpoints: https://*.acme.example.com."),
            Setting("routes", items: \.routes, "Like proxy.routes, for the tenant's own endpoints. No other owner may have the same host."),
        ]
        + ruleSettings
        + Setting.group("limits", \.limits, Limits.settings)
        + Setting.group("claims", \.claims, TenantClaims.settings)
        + Setting.group("auth", \.auth, AuthConfig.settings(hasEndpoints: true, hasTunnels: true))
        + Setting.group("proxy_auth", \.proxyAuth, AuthConfig.settings(hasEndpoints: true, hasTunnels: false))
        + Setting.group("access", \.access, AccessLists.settings("agents"))
        + Setting.group("proxy_access", \.proxyAccess, AccessLists.settings("clients"))
        + [
            Setting(
                "public", \.isPublic,
                """
                Let anyone use the tenant's HTTP and TLS endpoints without a token. piko connect still needs the token of proxy.auth, if \
                that has a key. Required for a tenant without proxy_auth, unless the proxy port itself is protected (proxy.auth, \
                proxy.access.allow or proxy.tls.client_cas).
                """),
            Setting(
                "suspended", \.isSuspended,
                "Suspend the tenant: its tunnels end, its agents get 503 and retry, its clients get 403."),
        ]

    func validate(_ path: String) throws(ConfigError) {
        try auth.validate("\(path).auth")
        guard auth.isEnabled else { throw ConfigError("\(path).auth: has no key: anybody could be tenant \"\(id)\"") }
        try proxyAuth.validate("\(path).proxy_auth")
        if isPublic, proxyAuth.isEnabled {
            throw ConfigError("\(path).public: can't be combined with a key in proxy_auth; remove one of them")
        }
        let lists = [
            ("access.allow", access.allow), ("access.deny", access.deny), ("proxy_access.allow", proxyAccess.allow),
            ("proxy_access.deny", proxyAccess.deny),
        ]
        for (key, list) in lists where list.count > AddressBlocks.countMax {
            throw ConfigError("\(path).\(key): has more than \(AddressBlocks.countMax) blocks (\(list.count)); merge or remove some")
        }
        if domains.count > Self.domainsMax { throw ConfigError("\(path).domains: has more than \(Self.domainsMax) domains; remove some") }
        try RouteCheck.validate(routes, "\(path).routes", countMax: RouteCheck.tenantRoutesMax)
        for name in routes.flatMap({ [$0.endpointID] + $0.otherEndpoints }) where name.contains("/") || (id + name).utf8.count >= 255 {
            throw ConfigError("\(path).routes: \"\(name)\" is not one of the tenant's endpoints; write its name without a tenant")
        }
        let text = flattened
        for (key, value) in text where value.utf8.count > Self.valueBytesMax {
            throw ConfigError("\(path).\(key): is longer than \(Self.valueBytesMax) bytes")
        }
        if text.reduce(0, { $0 + $1.1.utf8.count }) > Self.textBytesMax {
            throw ConfigError("\(path): is too large: the limit is \(Self.textBytesMax) bytes, including key files")
        }
        if !fitsOneMessage { throw ConfigError("\(path): has too many list items; use port ranges and wildcard hosts in its claims") }
    }

    /// Rules that concern several tenants.
    static func validate(_ tenants: [TenantConfig], _ path: String) throws(ConfigError) {
        if tenants.count > countMax { throw ConfigError("\(path): are more than \(countMax)") }
        try TenantClaims.validate(tenants, path)
        var ids: Set<String> = []
        var domains: Set<String> = []
        for (index, tenant) in tenants.enumerated() {
            try tenant.validate("\(path).\(index)")
            guard ids.insert(tenant.id).inserted else { throw ConfigError("\(path).\(index).id: \"\(tenant.id)\" is there twice") }
            for domain in tenant.domains where !domains.insert(domain.lowercased()).inserted {
                throw ConfigError("\(path).\(index).domains: \"\(domain)\" is there twice")
            }
        }
    }
}
