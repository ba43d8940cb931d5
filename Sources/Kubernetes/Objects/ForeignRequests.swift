// What an object asks of other controllers. It may be a login or an access list, so the object is not served without it. Pure.

internal import PikoBase
internal import PikoJSON
internal import PikoText

/// The annotations of other controllers on one object, and a Service's source ranges.
struct ForeignRequests: Equatable {
    /// The annotations of other Ingress controllers have these domains, or a subdomain.
    private static let domains = [
        "ingress.kubernetes.io", "nginx.org", "nginx.com", "haproxy.org", "haproxy.com", "haproxy-ingress.github.io", "konghq.com",
        "projectcontour.io", "ingress.cilium.io", "k8s.apisix.apache.org", "ingress.pomerium.io", "k8s.ngrok.com", "networking.gke.io",
    ]

    /// The names, without their domain, that are safe to ignore. No list of dangerous names could be complete.
    /// An entry may end in "*", or name the one value that is harmless.
    private static let harmless = [
        // Timeouts
        "proxy-connect-timeout", "proxy-read-timeout", "proxy-send-timeout", "proxy-next-upstream*", "timeout-*", "connect-timeout",
        "read-timeout", "write-timeout", "response-timeout",
        // Buffers and body sizes
        "proxy-buffer*", "proxy-busy-buffers-size", "proxy-request-buffering", "proxy-max-temp-file-size", "client-body-buffer-size",
        "proxy-body-size", "client-max-body-size",
        // Redirects to HTTPS, HSTS and CORS
        "ssl-redirect*", "force-ssl-redirect", "redirect-to-https", "https-redirect-status-code", "hsts*", "enable-cors", "cors-*",
        // Plain connections to the Service
        "backend-protocol=http", "backend-protocol=grpc", "proxy-http-version", "service-upstream", "websocket-services",
        // Features that are turned off, logs, and Traefik's switch for TLS
        "use-regex=false", "canary=false", "enable-access-log", "router.tls",
        // What GKE's controller reports
        "backends", "url-map", "forwarding-rule", "target-proxy", "https-forwarding-rule", "https-target-proxy", "ssl-cert",
    ]

    private static let nginx = "nginx.ingress.kubernetes.io/"
    private static let rangesField = "loadBalancerSourceRanges"
    private static let rangesAnnotation = "service.beta.kubernetes.io/load-balancer-source-ranges"
    private static let allowLists = ["whitelist-source-range", "allowlist-source-range", "whitelist", "allow-list"]
    private static let blocksBytesMax = 200

    /// The names that keep the object from being served.
    private(set) var unsupported: [String] = []
    /// The names that it is served without.
    private(set) var ignored: [String] = []
    /// Whether it has nginx's `affinity`.
    private(set) var isSticky = false
    /// The value for `--allow-ip`, if it has an access list.
    private var allowedBlocks: String?

    init(_ object: JSONValue, className: String) {
        for name in object.annotationNames {
            let value = object["metadata"]?["annotations"]?[name]?.string ?? ""
            if name == Self.rangesAnnotation {
                addAllowList(name, value)
            } else if Self.isForeign(name) {
                add(name, value)
            }
        }
        let ranges = object["spec"]?.items(Self.rangesField).compactMap(\.string) ?? []
        if !ranges.isEmpty { addAllowList(Self.rangesField, ranges.joined(separator: ",")) }
        if object.mark("annotations", "\(className)/ignore-unsupported") == "true" {
            ignored = unsupported + ignored
            unsupported = []
        }
    }

    /// Names what the object is served without.
    var notices: [Complaint] {
        ignored.isEmpty ? [] : [.ignored("AnnotationIgnored", "Piko serves it without \(Complaint.list(ignored))")]
    }

    /// The unsupported names without their domains, for the status of an Ingress.
    var statusNames: Set<String> { Set(unsupported.prefix(Complaint.namesMax).map(Self.ownName)) }

    /// Nil if the object may be served. `endpoints` are its names, as `piko rules` takes them.
    func refusal(endpoints: [String], className: String) -> Complaint? {
        if unsupported.isEmpty { return nil }
        let cause = "not served, because Piko does not support \(Complaint.list(unsupported))"
        let ending = "remove what is unsupported, or set the annotation \(className)/ignore-unsupported: \"true\""
        guard !ruleFlags.isEmpty, let endpoint = endpoints.first else {
            return Complaint("Unsupported", "\(cause); docs/migrating.md lists replacements; \(ending)")
        }
        let others = endpoints.count > 1 ? ", and the same for its other endpoints" : ""
        let command = "at the server, run `piko rules add \(endpoint) \(ruleFlags)`\(others)"
        let rest = unsupported.allSatisfy(Self.isReplacedByRule) ? "" : "; that replaces only some of these, so also see docs/migrating.md"
        return Complaint("Unsupported", "\(cause); \(command)\(rest); then \(ending)")
    }

    private var ruleFlags: String {
        let asksForLogin = unsupported.contains(where: Self.isLogin)
        let flags = [allowedBlocks.map { "--allow-ip \($0)" }, asksForLogin ? "--allow-domain DOMAIN" : nil]
        return flags.compactMap(\.self).joined(separator: " ")
    }

    private mutating func add(_ name: String, _ value: String) {
        if name.hasPrefix(Self.nginx + "affinity") || name.hasPrefix(Self.nginx + "session-cookie-") {
            if name == Self.nginx + "affinity" { isSticky = true }
        } else if Self.allowLists.contains(Self.ownName(name)) {
            addAllowList(name, value)
        } else if Self.isHarmless(Self.ownName(name), value) {
            ignored.append(name)
        } else {
            unsupported.append(name)
        }
    }

    private mutating func addAllowList(_ name: String, _ value: String) {
        let blocks = value.split { $0 == "," || $0.isWhitespace }
        if blocks.contains("0.0.0.0/0") { return }
        unsupported.append(name)
        // The server's operator pastes this into a shell, and anyone in the namespace may have written it.
        let text = blocks.joined(separator: ",")
        let isPlain = text.utf8.allSatisfy { Hex.value($0) != nil || ".:/,".utf8.contains($0) }
        allowedBlocks = isPlain && (1...Self.blocksBytesMax).contains(text.utf8.count) ? text : "BLOCK"
    }

    private static func isLogin(_ name: String) -> Bool { ownName(name).hasPrefix("auth-") && !ownName(name).hasPrefix("auth-tls-") }

    private static func isReplacedByRule(_ name: String) -> Bool {
        isLogin(name) || allowLists.contains(ownName(name)) || name == rangesField || name == rangesAnnotation
    }

    private static func isForeign(_ name: String) -> Bool {
        let domain = "." + name.prefix { $0 != "/" }
        return domains.contains { domain.hasSuffix("." + $0) }
    }

    private static func isHarmless(_ name: String, _ value: String) -> Bool {
        let setting = "\(name)=\(value.prefix(20).lowercased())"
        return harmless.contains { entry in
            if let start = Wildcard.prefix(of: entry) { return name.hasPrefix(start) }
            return entry == name || entry == setting
        }
    }

    private static func ownName(_ name: String) -> String { String((name.split(separator: "/").last ?? "").prefix(63)) }
}
