// The settings of the proxy port that concern browsers: cookies and the error page.

public import PikoConfig

/// The SameSite attribute of a cookie.
public enum SameSiteChoice: String, Sendable, SettingWord {
    case lax, strict, none
}

/// What visitors' browsers get.
public struct VisitorConfig: Equatable, Sendable {
    /// Whether a client's requests go to the same agent each time.
    public var affinity = AffinityChoice.off
    public var sameSite = SameSiteChoice.lax
    /// Whether a tenant's cookie is removed if other tenants would receive it.
    public var dropsSharedCookies = false
    /// Whether the operator has turned that off. Otherwise it applies at least to tenants with domains.
    fileprivate var keepsSharedCookies = false
    /// An HTML template. Empty: the built-in page.
    public var errorPage = ""
    public var errorPageFile = ""
    /// Whether endpoints whose agents announce TCP or TLS get no HTTP requests.
    public var refusesOtherKinds = false
    /// Whether `proxy.auth` applies only to TCP streams and to tenants.
    public var isHTTPPublic = false

    public init() {}

    /// Whether an owner's cookie is removed if other owners would receive it. `tenant`: nil for a user or the operator.
    package func dropsSharedCookies(of tenant: TenantAccess?) -> Bool {
        if dropsSharedCookies { return true }
        return !keepsSharedCookies && tenant?.domains.isEmpty == false
    }

    mutating func deriveDefaults(_ given: GivenSettings) {
        // Otherwise an HTTP request would reach a TCP endpoint without the token that it demands.
        if isHTTPPublic, !given.has("proxy.refuse_http_to_tcp") { refusesOtherKinds = true }
        keepsSharedCookies = given.has("proxy.drop_shared_cookies") && !dropsSharedCookies
    }

    var unsetKeys: [String] { dropsSharedCookies || keepsSharedCookies ? [] : ["proxy.drop_shared_cookies"] }

    static let keptCookiesSetting = Setting<ServerConfig>("derived.keeps_shared_cookies", \.proxy.visitors.keepsSharedCookies, "")

    static let settings: [Setting<VisitorConfig>] = [
        Setting(
            "affinity", \.affinity,
            """
            Send a client's requests to the same agent while that agent's service responds. Clients are recognized by their \
            address, or by a cookie that the first response sets. off spreads requests evenly.
            """),
        Setting(
            "affinity_same_site", \.sameSite,
            "The SameSite attribute of the affinity cookie. Use none for pages that other sites embed; it applies only to HTTPS."),
        Setting(
            "drop_shared_cookies", \.dropsSharedCookies,
            """
            Remove cookies that a service sets for a shared domain: one that several tenants share, or without tenants that of \
            public_url. For tenants with domains, this is on unless you write false.
            """),
        Setting(
            "error_page", \.errorPage, placeholder: "HTML",
            """
            The page that browsers get when Piko cannot serve a request. {{status}}, {{title}}, {{message}}, {{detail}} and \
            {{request_id}} are filled in. Defaults to a built-in page.
            """),
        Setting(
            "error_page_file", \.errorPageFile, placeholder: "FILE", traits: .file,
            "A file of up to 64 KiB that contains proxy.error_page."),
        Setting(
            "refuse_http_to_tcp", \.refusesOtherKinds,
            """
            Refuse HTTP requests with 403 if the endpoint's agents announce a tcp or tls listener. piko connect still works. \
            proxy.public_http turns this on, unless you write false.
            """),
        Setting(
            "public_http", \.isHTTPPublic,
            "Let HTTP requests through without a token. proxy.auth then applies only to piko connect and to tenants' endpoints."),
    ]

    mutating func readFiles<Failure: Error>(_ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]) throws(ConfigError) {
        guard !errorPageFile.isEmpty else { return }
        guard errorPage.isEmpty else { throw ConfigError("proxy.error_page_file: proxy.error_page is set too; remove one of them") }
        errorPage = try SecretFile.read(errorPageFile, "proxy.error_page_file", read)
    }
}
