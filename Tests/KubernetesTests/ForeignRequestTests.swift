// Objects that ask for what only other controllers can do, and the paths that they hold.

import PikoConfig
import Testing

@testable import PikoKubernetes

@Suite struct ForeignRequestTests {
    private static let nginx = "nginx.ingress.kubernetes.io/"
    private static let login = ["\(nginx)auth-url": "https://secret.test"]
    private static let backends = ["a", "b"].map { backend($0) }

    /// The backend's name or the error's status, for each target at a.test.
    private func answers(_ ingresses: [IngressObject], _ targets: String...) -> [String] {
        let routes = plan(Self.backends, ingresses).routes["ingress.a.test"]
        return targets.map { ask(routes, $0) }
    }

    private func complaints(_ annotations: [String: String], hosts: [String] = ["a.test"], tenant: String = "") -> [Complaint] {
        let one = ingress("shop/i", hosts.map { "\($0) Prefix / a" }, annotations: annotations)
        return plan(Self.backends, [one]) { $0.agent.connect.token.tenantID = tenant }.outcomes[one.metadata.key]?.complaints ?? []
    }

    @Test(arguments: [
        "\(nginx)auth-url", "\(nginx)auth-type", "\(nginx)whitelist-source-range", "\(nginx)denylist-source-range", "\(nginx)canary",
        "\(nginx)auth-tls-secret", "\(nginx)configuration-snippet", "\(nginx)rewrite-target", "\(nginx)backend-protocol",
        "\(nginx)invented-tomorrow", "traefik.ingress.kubernetes.io/router.middlewares", "konghq.com/plugins", "haproxy.org/allow-list",
        "alb.ingress.kubernetes.io/scheme", "ingress.kubernetes.io/affinity",
    ])
    func anUnsupportedAnnotationIsNamedAndNotServed(name: String) throws {
        #expect(answers([ingress("shop/i", ["a.test Prefix / a"], annotations: [name: "hidden"])], "/") == ["503"])
        let complaint = try #require(complaints([name: "hidden"]).first)
        #expect(complaint.reason == "Unsupported" && !complaint.isNotice)
        #expect(complaint.message.contains(name) && !complaint.message.contains("hidden"))
        for (value, answer) in [("true", "a"), ("yes", "503"), ("false", "503"), ("a/b, \(name)", "a"), ("a/b,true", "503")] {
            let one = ingress("shop/i", ["a.test Prefix / a"], annotations: [name: "x", "piko/ignore-unsupported": value])
            #expect(answers([one], "/") == [answer])
        }
        #expect(complaints([name: "x", "piko/ignore-unsupported": "true"]).map(\.reason) == ["AnnotationIgnored"])
    }

    /// The first two rows are the defaults of the charts of Harbor and Rancher.
    @Test(arguments: [
        [
            "ingress.kubernetes.io/ssl-redirect": "true", "ingress.kubernetes.io/proxy-body-size": "0", "\(nginx)ssl-redirect": "true",
            "\(nginx)proxy-body-size": "0",
        ],
        [
            "\(nginx)proxy-connect-timeout": "30", "\(nginx)proxy-read-timeout": "1800", "\(nginx)proxy-send-timeout": "1800",
            "cert-manager.io/issuer": "rancher",
        ],
        ["\(nginx)proxy-buffering": "off", "\(nginx)proxy-buffer-size": "32k", "\(nginx)backend-protocol": "HTTP"],
        ["\(nginx)enable-cors": "true", "\(nginx)cors-allow-origin": "*", "nginx.org/hsts-max-age": "1"],
    ])
    func harmlessAnnotationsAreOnlyReported(annotations: [String: String]) {
        #expect(answers([ingress("shop/i", ["a.test Prefix / a"], annotations: annotations)], "/") == ["a"])
        #expect(complaints(annotations).map(\.reason) == ["AnnotationIgnored"])
    }

    @Test(arguments: [
        "piko/endpoint", "kubernetes.io/ingress.class", "meta.helm.sh/release-name", "external-dns.alpha.kubernetes.io/ttl",
        "login", "\(nginx)affinity", "\(nginx)affinity-mode", "\(nginx)session-cookie-name",
    ])
    func otherAnnotationsGetNoEvent(name: String) { #expect(complaints([name: "x"]).isEmpty) }

    @Test func theEventHasTheCommand() {
        func message(_ annotations: [String: String], hosts: [String] = ["a.test"], tenant: String = "") -> String {
            complaints(annotations, hosts: hosts, tenant: tenant).first?.message ?? ""
        }
        let list = "\(Self.nginx)whitelist-source-range"
        #expect(message([list: "10.0.0.0/8, fd00::/8"]).contains("`piko rules add ingress.a.test --allow-ip 10.0.0.0/8,fd00::/8`"))
        #expect(message([list: "10.0.0.0/8;id"]).contains("--allow-ip BLOCK`"))
        #expect(message(Self.login, tenant: "acme").contains("`piko rules add acme/ingress.a.test --allow-domain DOMAIN`"))
        #expect(message(Self.login, hosts: ["a.test", "b.test"]).contains("its other endpoints"))
        #expect(!message(Self.login).contains("secret.test"))
        let many = (0..<50).map { ("\(Self.nginx)auth-\($0)" + String(repeating: "x", count: 55), "x") }
        #expect(message(Dictionary(uniqueKeysWithValues: many)).hasSuffix("piko/ignore-unsupported to a list of these names"))
    }

    @Test(arguments: ["limit-rps", "auth-tls-secret", "denylist-source-range"])
    func theEventSaysWhatItsCommandLeavesOut(name: String) {
        let covered = Self.login.merging(["\(Self.nginx)whitelist-source-range": "10.0.0.0/8"]) { first, _ in first }
        let warning = "replaces only some"
        #expect(complaints(covered).first?.message.contains(warning) == false)
        #expect(complaints(covered.merging([Self.nginx + name: "5"]) { first, _ in first }).first?.message.contains(warning) == true)
    }

    @Test func aListOfExceptionsHidesNoLaterLogin() {
        var annotations = ["example.com/note": "x", "piko/ignore-unsupported": "example.com/note,example.com/gone"]
        #expect(complaints(annotations).map(\.reason) == ["AnnotationIgnored"])
        annotations["\(Self.nginx)auth-url"] = "x"
        let list = "example.com/note,\(Self.nginx)auth-url"
        #expect(complaints(annotations).first?.message.hasSuffix("piko/ignore-unsupported: \"\(list)\"") == true)
        annotations["piko/ignore-unsupported"] = list
        #expect(complaints(annotations).map(\.reason) == ["AnnotationIgnored"])
    }

    @Test(arguments: [
        ("0.0.0.0/0", "a"), ("0.0.0.0/0, ::/0", "a"), ("0.0.0.0/0,!127.0.0.0/8", "503"), ("0.0.0.0/0,10.0.0.0/8", "503"), ("", "503"),
        (" , ", "503"),
    ])
    func anAllowListIsOpenOnlyIfItHasNothingButEveryone(list: String, answer: String) {
        let allowing = ingress("shop/i", ["a.test Prefix / a"], annotations: ["higress.io/whitelist-source-range": list])
        #expect(answers([allowing], "/") == [answer])
        let denying = ingress("shop/i", ["a.test Prefix / a"], annotations: ["higress.io/denylist-source-range": list])
        #expect(answers([denying], "/") == ["503"])
    }

    @Test(arguments: [
        ("", false), ("nginx.test", false), ("piko.test", true), ("former.test piko/Holds.ingress.a.test", true),
        ("piko.test piko/Holds.ingress.a.test piko/Unsupported.note", false), ("piko.test partner/Unsupported.note", false),
        ("partner.test partner/Holds.ingress.a.test", false),
    ])
    func anUnknownAnnotationStopsOnlyAnIngressThatIsNotServed(status: String, isServed: Bool) {
        let words = status.split(separator: " ").map { String($0) }
        let one = ingress("shop/i", ["a.test Prefix / a"], annotations: ["example.com/note": "x"], status: words)
        let outcome = plan(Self.backends, [one]).outcomes[one.metadata.key]
        #expect(answers([one], "/") == [isServed ? "a" : "503"])
        #expect(outcome?.complaints.map(\.reason) == [isServed ? "AnnotationUnknown" : "Unsupported"])
        #expect(outcome?.unsupported.isEmpty == isServed)
        #expect(outcome?.held == ["ingress.a.test"])
    }

    @Test func aGuardClosesAServedIngress() {
        let annotations = ["example.com/sso-login": "x", "example.com/note": "x"]
        let one = ingress("shop/i", ["a.test Prefix / a"], annotations: annotations, status: ["piko.test"])
        #expect(answers([one], "/") == ["503"])
        #expect(plan(Self.backends, [one]).outcomes[one.metadata.key]?.unsupported == ["sso-login", "note"])
    }

    @Test func aGuardOnABackendHoldsOnlyItsPaths() throws {
        let one = ingress("shop/i", ["a.test Prefix / a", "a.test ImplementationSpecific /admin b"])
        var annotations = ["alb.ingress.kubernetes.io/auth-type": "oidc"]
        let refused = plan([backend("a"), annotatedService("b", annotations)], [one])
        #expect(["/", "/admin", "/ADMIN", "/admin.php"].map { ask(refused.routes["ingress.a.test"], $0) } == ["a", "503", "503", "503"])
        #expect(refused.summary == ["ingress.a.test a.test", "shop/i Unsupported"])
        let outcome = try #require(refused.outcomes[one.metadata.key])
        #expect(outcome.complaints.first?.message.hasPrefix("the paths to Service b are not served") == true)
        #expect(outcome.complaints.first?.message.contains("piko rules add ingress.a.test --allow-domain") == true)
        // With such a record, the Ingress would count as new, and an unknown annotation would close its other paths.
        #expect(outcome.unsupported.isEmpty)
        annotations["piko/ignore-unsupported"] = "alb.ingress.kubernetes.io/auth-type"
        let excepted = plan([backend("a"), annotatedService("b", annotations)], [one])
        #expect(ask(excepted.routes["ingress.a.test"], "/admin") == "b")
        #expect(excepted.summary == ["ingress.a.test a.test", "shop/i AnnotationIgnored"])
    }

    @Test(arguments: ["Prefix /admin/panel", "Exact /Admin/Panel", "ImplementationSpecific /admin/panel(/|$)(.*)"])
    func aHoldIgnoresCase(rule: String) {
        let served = ingress("shop/site", ["a.test Prefix / a", "a.test Prefix /b b"])
        let refused = ingress("shop/i", ["a.test \(rule) b"], annotations: Self.login)
        #expect(answers([served, refused], "/admin/panel", "/ADMIN/PANEL", "/%41dmin/panel", "/B") == ["503", "503", "503", "a"])
        #expect(answers([served, refused], "//x/ADMIN", "/ADMIN//PANEL") == ["400", "400"])
    }

    @Test(arguments: ["auth-tls-secret", "auth-tls-verify-client", "server-snippet"])
    func aGuardOfTheWholeHostHoldsItsOtherIngresses(name: String) {
        let served = ingress("shop/site", ["a.test Prefix / a", "a.test Exact /one a", "b.test Prefix / a"])
        var annotations = [Self.nginx + name: "x"]
        let refused = ingress("shop/i", ["a.test Prefix /admin b"], annotations: annotations)
        #expect(answers([served, refused], "/", "/one", "/admin") == ["503", "503", "503"])
        #expect(ask(plan(Self.backends, [served, refused]).routes["ingress.b.test"], "/", host: "b.test") == "a")
        annotations["piko/ignore-unsupported"] = Self.nginx + name
        #expect(answers([served, ingress("shop/i", ["a.test Prefix /admin b"], annotations: annotations)], "/", "/admin") == ["a", "b"])
    }

    @Test(arguments: [1, -1])
    func aRefusedIngressHoldsItsPathsAndAServedOneWins(age: Int) {
        let served = ingress("shop/site", ["a.test Prefix / a", "a.test Prefix /admin/help a"])
        let rules = ["a.test Prefix /admin b", "a.test Exact /one b", "a.test ImplementationSpecific / b"]
        let refused = ingress("shop/admin", age: age, rules, annotations: Self.login)
        #expect(
            answers([served, refused], "/", "/admin", "/admin/x", "/%61dmin", "/admin/help", "/adminx", "/one", "/one/x", "/x/../admin")
                == ["a", "503", "503", "503", "a", "a", "503", "a", "400"])
        #expect(plan(Self.backends, [served, refused]).summary == ["ingress.a.test a.test", "shop/admin Unsupported"])
    }

    @Test func aFullHostKeepsItsHolds() {
        let paths = (1..<IngressRoutes.Builder.rulesMax).map { "a.test Prefix /\($0) a" }
        let served = ingress("shop/site", paths + ["a.test Prefix / a"])
        for age in [1, -1] {
            let refused = ingress("shop/admin", age: age, ["a.test Prefix /admin b"], annotations: Self.login)
            #expect(answers([served, refused], "/", "/admin") == ["a", "503"])
        }
    }

    @Test func aRefusedDefaultBackendIsNotServed() {
        let refused = ingress("shop/i", [], fallback: "a", annotations: Self.login)
        #expect(ask(plan(Self.backends, [refused]).routes["i--shop"], "/") == "503")
    }

    @Test(arguments: [
        ("/api(/|$)(.*)", "/api/x", "/apix"), ("/api(/|$)(.*)", "/api", "/"), ("/api/(.*)", "/api/x", "/apix"),
        ("/v[0-9]/admin", "/v1/admin", "/w"), ("/admin.*", "/administrator", "/adm"), ("/users?/x", "/user/x", "/use"),
        ("/api/.+", "/api/x", "/apix"), (#"/\.git/(.*)"#, "/.git/config", "/x"), ("/admin$", "/admin", "/adminx"),
    ])
    func aPatternHoldsItsLiteralPrefix(pattern: String, held: String, free: String) {
        let served = ingress("shop/site", ["a.test Prefix / a"])
        let rule = "a.test ImplementationSpecific " + pattern.replacing(#"\"#, with: #"\\"#) + " b"
        for annotations in [[:], Self.login] {
            #expect(answers([served, ingress("shop/i", [rule], annotations: annotations)], held, free) == ["503", "a"])
        }
    }

    @Test func aServedPathReplacesAPatternUnlessThatMayGuardAPartOfIt() {
        let served = ingress("shop/site", ["a.test Prefix / a"])
        for (pattern, annotations, answer) in [
            ("/(.*)", Self.login, "a"), ("/?(.*)", Self.login, "a"), ("/(admin|staff)", Self.login, "503"), ("/(admin|staff)", [:], "a"),
            ("/staff|/admin", Self.login, "503"),
        ] {
            let other = ingress("shop/i", ["a.test ImplementationSpecific \(pattern) b"], annotations: annotations)
            #expect(answers([served, other], "/admin") == [answer], "\(pattern)")
        }
    }

    @Test(arguments: [("/admin", "/admin.php"), (#"/\\..*"#, "/.git/config"), ("/api/.+", "/api/x")])
    func whatALoginCoversInNginxIsHeld(path: String, request: String) {
        let served = ingress("shop/site", ["a.test Prefix / a", "a.test Prefix /api a"])
        let refused = ingress("shop/i", ["a.test ImplementationSpecific \(path) b"], annotations: Self.login)
        #expect(answers([served, refused], request, "/api") == ["503", "a"])
    }

    @Test func aFinalStarMeansPrefix() {
        let one = ingress("shop/i", ["a.test ImplementationSpecific /* a", "a.test Prefix /b/* b", "a.test Prefix /a(b) b"])
        #expect(answers([one], "/", "/b", "/b/x", "/bx", "/a(b)") == ["a", "b", "b", "a", "b"])
        #expect(plan(Self.backends, [one]).summary == ["ingress.a.test a.test"])
    }

    @Test func sourceRangesStopOnlyTheServicesOwnEndpoint() {
        func web(_ range: String, annotations: [String: String] = [:]) -> ServiceObject {
            let spec = #""clusterIP": "10.0.0.1", "selector": {"a": "b"}, "loadBalancerSourceRanges": ["\#(range)"]"#
            return service("shop/web", annotations: annotations, ports: #"{"name": "web", "port": 80}"#, spec: spec)
        }
        let result = plan([web("10.0.0.0/8")], [ingress("shop/i", ["a.test Prefix / web"])])
        #expect(result.summary == ["ingress.a.test a.test", "shop/web Unsupported"])
        #expect(ask(result.routes["ingress.a.test"], "/") == "10.0.0.1")
        #expect(plan([web("0.0.0.0/0")]).summary == ["web--shop 10.0.0.1:80"])
        let ignoring = web("10.0.0.0/8", annotations: ["ignore-unsupported": "true"])
        #expect(plan([ignoring]).summary == ["web--shop 10.0.0.1:80", "shop/web AnnotationIgnored"])
    }

    @Test(arguments: [
        ("konghq.com/plugins", false, false), ("cloud.google.com/backend-config", false, false),
        ("service.beta.kubernetes.io/load-balancer-source-ranges", false, true),
        ("service.beta.kubernetes.io/azure-allowed-ip-ranges", false, true), ("networking.gke.io/target-pool", true, true),
        ("konghq.com/read-timeout", true, true),
    ])
    func onlyAGuardStopsAService(name: String, servesLabel: Bool, servesIngress: Bool) {
        let web = annotatedService("web", isLabelled: true, [name: "10.0.0.0/8"])
        #expect(plan([web]).summary == [servesLabel ? "web--shop web:80" : "shop/web Unsupported"])
        let routes = plan([web], [ingress("shop/i", ["a.test Prefix / web"])]).routes["ingress.a.test"]
        #expect(ask(routes, "/") == (servesIngress ? "web" : "503"))
    }
}
