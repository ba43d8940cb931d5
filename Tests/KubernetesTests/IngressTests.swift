// Hosts and paths of Ingresses. The first two tables hold the cases of "Ingress" in the Kubernetes documentation.

import PikoConfig
import PikoServerSettings
import PikoWire
import Testing

@testable import PikoKubernetes

@Suite struct IngressTests {
    private static let backends = ["a", "b", "c", "fallback"].map { backend($0) }

    private func routes(_ paths: [String], fallback: String? = nil) -> IngressRoutes? {
        plan(Self.backends, [ingress("shop/i", paths.map { "a.test \($0)" }, fallback: fallback)]).routes["ingress.a.test"]
    }

    @Test func documentedPaths() {
        let rows: [([String], String, String)] = [
            (["Prefix / a"], "/", "a"), (["Prefix / a"], "/any/path", "a"),
            (["Exact /foo a"], "/foo", "a"), (["Exact /foo a"], "/bar", "404"), (["Exact /foo a"], "/foo/", "404"),
            (["Exact /foo/ a"], "/foo", "404"),
            (["Prefix /foo a"], "/foo", "a"), (["Prefix /foo a"], "/foo/", "a"), (["Prefix /foo/ a"], "/foo", "a"),
            (["Prefix /foo/ a"], "/foo/", "a"),
            (["Prefix /aaa/bb a"], "/aaa/bbb", "404"), (["Prefix /aaa/bbb a"], "/aaa/bbb", "a"), (["Prefix /aaa/bbb/ a"], "/aaa/bbb", "a"),
            (["Prefix /aaa/bbb a"], "/aaa/bbb/", "a"), (["Prefix /aaa/bbb a"], "/aaa/bbb/ccc", "a"),
            (["Prefix /aaa/bbb a"], "/aaa/bbbxyz", "404"),
            (["Prefix / a", "Prefix /aaa b"], "/aaa/ccc", "b"),
            (["Prefix / a", "Prefix /aaa b", "Prefix /aaa/bbb c"], "/aaa/bbb", "c"),
            (["Prefix / a", "Prefix /aaa b", "Prefix /aaa/bbb c"], "/ccc", "a"),
            (["Prefix /foo a", "Exact /foo b"], "/foo", "b"), (["Prefix /foo/ a", "Exact /foo b"], "/foo", "b"),
            (["Exact /foo a"], "/FOO", "404"), (["Prefix /foo a"], "/FOO", "404"),
            (["ImplementationSpecific /foo a"], "/foo/bar", "a"),
        ]
        for (paths, target, expected) in rows { #expect(ask(routes(paths), target) == expected, "\(paths) \(target)") }
        #expect(ask(routes(["Prefix /aaa a"], fallback: "fallback"), "/ccc") == "fallback")
    }

    @Test func documentedHosts() {
        let result = plan(Self.backends, [ingress("shop/i", ["*.foo.com Prefix / a", "x.foo.com Prefix / b"])])
        #expect(result.summary == ["ingress._.foo.com no claim", "ingress.x.foo.com x.foo.com", "shop/i HostNotClaimed"])
        let rows = [
            ("bar.foo.com", "a"), ("baz.bar.foo.com", "404"), ("foo.com", "404"), (".foo.com", "404"), ("BAR.Foo.com.:8443", "a"),
            ("x.foo.com", "404"), ("X.foo.com.:443", "404"), ("", "404"),
        ]
        for (host, expected) in rows { #expect(ask(result.routes["ingress._.foo.com"], "/", host: host) == expected, "\(host)") }
        #expect(["x.foo.com", "y.foo.com"].map { ask(result.routes["ingress.x.foo.com"], "/", host: $0) } == ["b", "404"])
    }

    @Test func rulesWithoutAHostAndTheDefaultBackendTakeTheRest() {
        var one = ingress("shop/i", ["a.test Prefix /a a", "- Prefix /a/b b", "- Prefix /c c"], fallback: "fallback")
        #expect(plan(Self.backends, [one]).summary == ["ingress.a.test a.test"])
        one.endpointAnnotation = "other--shop"
        #expect(plan(Self.backends, [one]).summary == ["ingress.a.test a.test", "shop/i InvalidAnnotation"])
        one.endpointAnnotation = "i--shop"
        let result = plan(Self.backends, [one])
        #expect(result.summary == ["ingress.a.test a.test", "i--shop no claim"])
        #expect(["/a/b", "/c", "/d"].map { ask(result.routes["ingress.a.test"], $0) } == ["a", "c", "fallback"])
        #expect(["/a/b", "/a"].map { ask(result.routes["i--shop"], $0, host: "other.test") } == ["b", "fallback"])
    }

    @Test func theEndpointWithoutAHostDoesNotAnswerForTheHosts() {
        var one = ingress("shop/i", ["a.test Prefix /a a", "*.b.test Prefix /b b"], fallback: "fallback")
        one.endpointAnnotation = "i--shop"
        let result = plan(Self.backends, [one])
        let hosts = ["a.test", "A.test.:80", "x.b.test", "b.test"]
        #expect(hosts.map { ask(result.routes["i--shop"], "/", host: $0) } == ["404", "404", "404", "fallback"])
    }

    @Test func theServerReadsTheNamesOfHosts() {
        let names = EndpointNames(prefix: "eu-", className: "piko")
        for tenant in ["", "acme/", "ingress.acme/"] {
            let read = IngressEndpoint(tenant + names.name(ofHost: "a.b.test"))
            #expect(read?.host == "a.b.test" && read?.wildcard == tenant + names.name(ofHost: "*.b.test"))
        }
        #expect([names.name(ofHost: "*.b.test"), "web", "a.b.test", "ingress.test", ""].allSatisfy { IngressEndpoint($0) == nil })
    }

    @Test(arguments: ["a.test", "*.a.test", "-"])
    func anEditOfAnOlderObjectTakesNothing(_ host: String) throws {
        let services = Self.backends + [backend("c", in: "other")]
        var (owner, thief) = (ingress("shop/i", ["\(host) Prefix / a"]), ingress("other/i", age: 1, ["\(host) Prefix / c"]))
        (owner.endpointAnnotation, thief.endpointAnnotation) = ("api", "api")
        let competitor = service("other/s", age: 2, annotations: ["endpoint": "api"])
        let before = plan(services, [owner]) { $0.namespaces = ["*"] }
        let held = try #require(before.outcomes[owner.metadata.key]?.held)
        func served(after previous: Plan?) -> [String] {
            let result = plan(services + [competitor], [owner, thief], after: previous) { $0.namespaces = ["shop", "other"] }
            return held.map { ask(result.routes[$0], "/", host: host == "a.test" ? host : "x.a.test") }
        }
        #expect(served(after: nil) != ["a"])
        #expect(served(after: before) == ["a"])
        let mistaken = plan(services, [thief]) { $0.namespaces = ["*"] }
        owner.heldEndpoints = held
        #expect(served(after: nil) == ["a"] && served(after: mistaken) == ["a"])
    }

    @Test func aPathThatServicesReadDifferentlyIsRefused() {
        let table = routes(["Prefix / a", "Prefix /admin b", "Exact /one c"])
        let rows = [
            ("/one?x=/../admin", "c"), ("", "a"), ("?x", "a"), ("/%61dmin", "b"), ("/admin/a%2Fb", "b"), ("/x//y", "a"),
            ("/.well-known/x", "a"),
            ("/x;v=1", "a"), ("/100%", "a"), ("/x/../admin", "400"), ("/admin/%2e%2E/x", "400"), ("//admin", "400"), ("/./admin", "400"),
            ("/admin%2fx", "400"), ("/admin;x/y", "400"), ("/x/..;/admin", "400"), (#"/admin\x"#, "400"),
        ]
        for (target, expected) in rows { #expect(ask(table, target) == expected, "\(target)") }
        #expect(ask(routes(["Prefix / a"]), "/x/../y") == "a")
    }

    @Test func aPathThatSomeServicesCutShortIsRefused() {
        let table = routes(["Prefix / a", "Prefix /admin b", "Prefix /admin/public a", "Exact /one c", "Exact /two/ c"])
        let refused = [
            "//x/admin", #"/\x/admin"#, "/%2fx/admin", "///x/y/admin/z", "//x/one", "/.//x/admin", "/;%2fx/admin", #"/;\x/admin"#,
            "/admin%00", "/one%00/x", "/two/%00x/y", "/two/;%2fx", "/admin;x/%2fpublic", "/admin%2fpublic;x",
            "/" + String(repeating: "/x", count: PathReadings.readingsMax), "/admin%23", "/one%23/x",
        ]
        for target in refused { #expect(ask(table, target) == "400", "\(target)") }
        let rows = [
            ("//favicon.ico", "a"), ("/x//admin", "a"), ("/login;next=%2Fadmin", "a"), ("/;jsessionid=AB.n1", "a"), ("/%23tag", "a"),
            ("/@scope%2fadmin", "a"), ("/admin/public/a%2Fb", "a"), ("/admin/x;y=%2F", "b"), ("/%6fne", "c"), ("/%74wo/", "c"),
            ("/x/" + String(repeating: "a%2F", count: 1_000), "a"), ("/x" + String(repeating: "/", count: 4_000), "a"),
        ]
        for (target, expected) in rows { #expect(ask(table, target) == expected, "\(target)") }
        #expect(ask(routes(["Prefix / a", "Exact / b"]), "//x") == "400")
        #expect(["/c%23/intro", "/c/%23"].map { ask(routes(["Prefix / a", "Prefix /c%23 b", "Prefix /c c"]), $0) } == ["b", "c"])
        let deep = routes(["Prefix / a", "Prefix \(String(repeating: "/b", count: 500)) b"])
        #expect([10, 500].map { ask(deep, String(repeating: "/a;", count: $0)) } == ["a", "400"])
    }

    /// Every path of up to four pieces that gets a backend gets the same one as each service reads it.
    @Test func noServiceReadsARoutedPathAsAnotherBackends() {
        let table = routes(["Prefix / a", "Prefix /p b", "Prefix /p/q a", "Exact /q c", "Exact /x/ c"])
        let pieces = ["/", "/p", "/q", "/x", "/.", ";", "%2f", "%2fp", "%2fq", #"\"#, "%00"]
        func clean(_ path: String) -> String { "/" + path.split(separator: "/").filter { $0 != "." }.joined(separator: "/") }
        let steps: [(String) -> String] = [
            { $0.replacing("%2f", with: "/") },
            { $0.replacing(#"\"#, with: "/") },
            { $0.split(separator: "/", omittingEmptySubsequences: false).map { $0.prefix { $0 != ";" } }.joined(separator: "/") },
            { String($0.replacing("%00", with: "0").prefix { $0 != "0" }) },
            { $0.hasPrefix("//") ? "/" + $0.drop { $0 == "/" }.drop { $0 != "/" }.dropFirst() : $0 },
            { clean($0) + (clean($0) != "/" && ($0.hasSuffix("/") || $0.hasSuffix("/.")) ? "/" : "") },
        ]
        func backend(_ path: String) -> String {
            if path == "/q" || path == "/x/" { return "c" }
            return (path + "/").hasPrefix("/p/") && !(path + "/").hasPrefix("/p/q/") ? "b" : "a"
        }
        var paths = pieces.filter { $0.hasPrefix("/") }
        for length in 1...4 {
            if length > 1 { paths = paths.flatMap { path in pieces.map { path + $0 } } }
            for path in paths {
                let chosen = ask(table, path)
                guard chosen != "400" else { continue }
                var (seen, unread) = (Set([path]), [path])
                while let reading = unread.popLast() { unread += steps.map { $0(reading) }.filter { seen.insert($0).inserted } }
                #expect(seen.filter { backend($0) != chosen } == [], "\(path) goes to \(chosen)")
            }
        }
    }

    @Test func aBadRuleHarmsNoOther() {
        let rules = [
            "Prefix / a", "Prefix /gone missing", "Prefix / b", #"Prefix /a\nb b"#, "ImplementationSpecific /(.*) b", "Prefix /a/../b b",
        ]
        let result = plan(Self.backends, [ingress("shop/i", rules.map { "a.test \($0)" })])
        #expect(
            result.summary.dropFirst()
                == ["InvalidPath", "InvalidPath", "InvalidPath", "PathTaken", "ServiceNotFound"].map { "shop/i \($0)" }[...])
        #expect(["/", "/gone/x"].map { ask(result.routes["ingress.a.test"], $0) } == ["a", "503"])
        #expect(result.outcomes.values.flatMap(\.complaints).allSatisfy { !$0.message.contains("\n") })
    }

    @Test func aHostBelongsToTheNamespaceOfItsOldestIngress() {
        let ingresses = [
            ingress("other/thief", age: 2, ["a.test Prefix /login c", "b.test Prefix / c"]),
            ingress("shop/new", age: 1, ["a.test Prefix / b", "a.test Prefix /b b"]),
            ingress("shop/old", age: 3, ["a.test Prefix / a"]),
            ingress("shop/foreign", age: 4, className: "nginx", ["a.test Prefix / c"]),
        ]
        let result = plan(Self.backends + [backend("c", in: "other")], ingresses)
        #expect(result.summary == ["ingress.a.test a.test", "ingress.b.test b.test", "other/thief HostTaken", "shop/new PathTaken"])
        #expect(["/", "/login", "/b"].map { ask(result.routes["ingress.a.test"], $0) } == ["a", "a", "b"])
    }

    @Test func aHostCannotTakeTheNameOfAnotherNamespacesService() {
        let thief = ingress("other/i", age: 1, ["pay--shop.piko.test Prefix / a"])
        #expect(plan([service("shop/pay"), backend("a", in: "other")], [thief]).summary == ["pay--shop 10.0.0.1:80", "other/i HostTaken"])
    }

    @Test func copiesOfRulesCountAgainstTheNamespace() {
        let large = ingress("shop/large", age: 1, (0..<100).flatMap { ["h\($0).test Prefix / a", "- Prefix /\($0) a"] })
        let result = plan(Self.backends, [large, ingress("shop/small", ["a.test Prefix / a"])])
        #expect(result.summary == ["ingress.a.test a.test", "shop/large TooManyPaths"])
    }

    @Test func hostsOfAnIngressAreLimited() {
        let result = plan(Self.backends, [ingress("shop/i", (0...Planner.hostsMax).map { "h\($0).test Prefix / a" })])
        #expect(result.listeners.count == Planner.hostsMax && result.summary.last == "shop/i TooManyHosts")
    }

    @Test func pathsOfAHostAreLimited() {
        let result = plan(Self.backends, [ingress("shop/i", (0...IngressRoutes.Builder.rulesMax).map { "a.test Prefix /\($0) a" })])
        #expect(result.summary.last == "shop/i TooManyPaths")
        #expect(["/999", "/1000"].map { ask(result.routes["ingress.a.test"], $0) } == ["a", "404"])
    }
}
