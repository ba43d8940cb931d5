// Hosts and paths of Ingresses. The first two tables hold the cases of "Ingress" in the Kubernetes documentation.

import PikoConfig
import PikoWire
import Testing

@testable import PikoKubernetes

@Suite struct IngressTests {
    private static let backends = ["a", "b", "c", "fallback"].map { backend($0) }

    /// The backend's name, or the status of the error.
    private func ask(_ routes: IngressRoutes?, _ target: String, host: String = "a.test") -> String {
        guard let routes else { return "no endpoint" }
        let (host, target) = (Array(host.utf8), Array(target.utf8))
        switch routes.route(host: host.span, target: target.span) {
        case .success(let index): return routes.backends[index].first?.host ?? "503"
        case .failure(let error): return String(error.status)
        }
    }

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
            ("x.foo.com", "b"),
            ("", "404"),
        ]
        for (host, expected) in rows { #expect(ask(result.routes["ingress._.foo.com"], "/", host: host) == expected, "\(host)") }
        #expect(ask(result.routes["ingress.x.foo.com"], "/", host: "y.foo.com") == "404")
    }

    @Test func rulesWithoutAHostAndTheDefaultBackendTakeTheRest() {
        let result = plan(
            Self.backends, [ingress("shop/i", ["a.test Prefix /a a", "- Prefix /a/b b", "- Prefix /c c"], fallback: "fallback")])
        #expect(result.summary == ["ingress.a.test a.test", "i--shop no claim"])
        #expect(["/a/b", "/c", "/d"].map { ask(result.routes["ingress.a.test"], $0) } == ["a", "c", "fallback"])
        #expect(["/a/b", "/a"].map { ask(result.routes["i--shop"], $0, host: "other.test") } == ["b", "fallback"])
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
