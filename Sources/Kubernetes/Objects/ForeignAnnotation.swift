// What one annotation of another controller or tool may mean, judged by its name. Pure.

internal import PikoText

/// One annotation of an object.
struct ForeignAnnotation {
    enum Kind {
        /// It asks nothing of an ingress controller, or Piko honours it.
        case unrelated
        /// It has no effect, and is safe to ignore.
        case harmless
        /// Its name says that it restricts access.
        case guarding
        case unknown
    }

    /// Tools that are no ingress controllers. Subdomains count too.
    private static let toolDomains = [
        "helm.sh", "kubectl.kubernetes.io", "cert-manager.io", "external-dns.alpha.kubernetes.io", "external-dns.kubernetes.io",
        "argoproj.io", "fluxcd.io", "cattle.io", "prometheus.io",
    ]

    /// These choose a controller, or ask cert-manager for a certificate.
    private static let toolNames = ["ingress.class", "ingress.provider", "tls-acme"]

    /// Names without their domain. An entry may end in "*", or name the one value that is harmless.
    private static let harmlessNames = [
        // Timeouts
        "proxy-connect-timeout", "proxy-read-timeout", "proxy-send-timeout", "proxy-next-upstream*", "timeout", "timeout-*",
        "connect-timeout", "read-timeout", "write-timeout", "response-timeout",
        // Buffers and body sizes
        "proxy-buffer*", "proxy-busy-buffers-size", "proxy-request-buffering", "proxy-max-temp-file-size", "client-body-buffer-size",
        "proxy-body-size", "client-max-body-size",
        // Redirects to HTTPS, HSTS and CORS
        "ssl-redirect*", "force-ssl-redirect", "redirect-to-https", "https-redirect-status-code", "hsts*", "enable-cors", "cors-*",
        "ingress.allow-http", "v1beta1.FrontendConfig",
        // Plain connections to the Service
        "backend-protocol=http", "backend-protocol=grpc", "proxy-http-version", "service-upstream", "websocket-services",
        // Features that are turned off, logs and error pages
        "use-regex=false", "canary=false", "enable-access-log", "custom-http-errors",
        // Certificates and addresses
        "router.tls", "termination=edge", "pre-shared-cert", "managed-certificates", "tls-cert-keyvault-uri", "static-ip",
        "ingress.global-static-ip-name",
        // What GKE's controller reports
        "backends", "url-map", "forwarding-rule", "target-proxy", "https-forwarding-rule", "https-target-proxy", "ssl-cert",
    ]

    /// They count anywhere in a name, as in "basicauth" and "wafv2". A hyphen is optional.
    private static let guardWords = [
        "auth", "login", "oidc", "jwt", "acl", "waf", "cidr", "allow-list", "white-list", "deny-list", "black-list", "block-list",
        "source-range", "ip-range", "snippet", "plugin", "middleware", "filter", "backend-config",
    ].flatMap { $0.contains("-") ? [$0, $0.replacing("-", with: "")] : [$0] }

    /// Its value is a whole configuration, which can have any guard.
    private static let ambassadorConfig = "getambassador.io/config"
    private static let nginx = "nginx.ingress.kubernetes.io/"
    private static let allowLists = [
        "whitelist-source-range", "allowlist-source-range", "whitelist", "allow-list", "ip_whitelist", "ip_allowlist",
    ]
    private static let balancerRanges = [
        "service.beta.kubernetes.io/load-balancer-source-ranges", "service.beta.kubernetes.io/azure-allowed-ip-ranges",
    ]

    let name: String
    var value = ""

    /// The name without its domain.
    var shortName: String { String((name.split(separator: "/").last ?? "").prefix(63)) }
    var asksForAffinity: Bool { name == Self.nginx + "affinity" }
    var isLogin: Bool { shortName.hasPrefix("auth-") && !shortName.hasPrefix("auth-tls-") }
    var isAllowList: Bool { isBalancerRanges || Self.allowLists.contains(shortName) }
    /// Whether it is the allow list of a Service's own load balancer.
    var isBalancerRanges: Bool { Self.balancerRanges.contains(name) }
    /// Whether ingress-nginx applies it to all Ingresses of the host.
    var guardsWholeHost: Bool { shortName.hasPrefix("auth-tls-") || shortName.hasPrefix("server-snippet") }

    /// `className` is the domain of this controller's own annotations, which `IgnoredFields` checks.
    func kind(className: String) -> Kind {
        if isForTool || isAboutAffinity { return .unrelated }
        let isOurs = name.hasPrefix("\(className)/")
        if isHarmless, !isOurs { return .harmless }
        if hasGuardWord || name == Self.ambassadorConfig { return .guarding }
        return isOurs ? .unrelated : .unknown
    }

    private var isForTool: Bool {
        // Kubernetes reserves names without a domain for users' own notes.
        guard let slash = name.firstIndex(of: "/") else { return true }
        let domain = "." + name[..<slash]
        return Self.toolNames.contains(shortName) || Self.toolDomains.contains { domain.hasSuffix("." + $0) }
    }

    private var isAboutAffinity: Bool { name.hasPrefix(Self.nginx + "affinity") || name.hasPrefix(Self.nginx + "session-cookie-") }

    private var isHarmless: Bool {
        let shortName = shortName
        let setting = "\(shortName)=\(value.prefix(20).lowercased())"
        return Self.harmlessNames.contains { entry in
            if let start = Wildcard.prefix(of: entry) { return shortName.hasPrefix(start) }
            return entry == shortName || entry == setting
        }
    }

    private var hasGuardWord: Bool {
        let hyphenated = String(shortName.lowercased().map { $0 == "_" || $0 == "." ? "-" : $0 })
        // "authorization" is a guard, but "author" and "oracle" only contain a guard's word.
        let text = hyphenated.replacing("authori", with: "auth").replacing("author", with: "-").replacing("oracle", with: "-")
        return Self.guardWords.contains { text.contains($0) }
    }
}
