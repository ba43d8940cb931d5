// The optional keys of routes in files and in the text form, what is refused, and who may stand in.

import PikoBase
import Testing

@testable import PikoConfig
@testable import PikoServerSettings

@Suite struct RoutePlanTests {
    private func file(_ routes: String) -> String { "proxy:\n  routes: [\(routes)]\n" }

    private func routes(_ text: String) throws -> [HostRoute] {
        try load(ServerConfig.self, "server --config.path file.yaml", file(text)).proxy.routes
    }

    private func problem(_ text: String) -> String { refusal(ServerConfig.self, "server check --config.path file.yaml", file(text)) }

    @Test func theTextFormAndThePrintedFormKeepEverything() throws {
        let keys = """
            split: {z: 5, b: 10}, by_header: {name: X-Beta, values: {"a: b,&=%": b, 1: a}}, fallback: [z, b], \
            unavailable: " <p>é,&\\n", rewrite: /x/
            """
        let route = try #require(try routes("{host: a.test, path: /p, endpoint_id: a, \(keys)}").first)
        #expect(route.plan.shares.map { "\($0.endpoint) \($0.percent)" } == ["b 10", "z 5"])
        #expect(route.plan.choices.map { "\($0.value) -> \($0.endpoint)" } == ["a: b,&=% -> b", "1 -> a"])
        #expect((route.plan.unavailable, route.plan.rewrite) == (" <p>é,&\n", "/x"))
        #expect(route.otherEndpoints == ["b", "z"])
        #expect(route.settingText.hasPrefix("a.test/p=a?") && !route.settingText.contains(","))
        #expect(try HostRoute(settingText: route.settingText) == route)
        let read = ItemForm(HostRoute.self).reader("routes", "file.yaml")
        #expect(try read(route.node) == route.settingText)
    }

    @Test func aRouteWithoutThemKeepsItsText() throws {
        let plain = try routes(
            "{host: a.test, path: /p, endpoint_id: a, rewrite: /}, {host: b.test, endpoint_id: b, split: {}, fallback: []}")
        #expect(plain.map(\.settingText) == ["a.test/p=a/", "b.test=b"])
    }

    @Test(arguments: [
        ("split: {b: 101}", "is not a share"), ("split: {b: -1}", "is not a share"), ("split: {b: 10%}", "is not a share"),
        ("split: {b: 0.5}", "is not a share"), ("split: {b: 99999999999999999999}", "is not a share"),
        ("split: {b: 60, c: 60}", "add up to 120"), ("split: {a: 90, b: 10}", "gets the rest"), ("split: [b]", "must be a map"),
        ("split: {b: null}", "must have one value"), ("split: {'b c': 1}", "is not an endpoint's name"),
        ("split: {acme/b: 1}", "different tenants"), ("fallback: b", "expected a list"), ("fallback: [b, b]", "twice"),
        ("fallback: [a]", "comes first anyway"), ("fallback: [b, c, d, e, f, g, h, i, j, k, l, m, n, o, p, q, r]", "more than 16"),
        ("by_header: {name: X-Beta}", "needs both"), ("by_header: {name: 'X Beta', values: {1: b}}", "is not a header's name"),
        ("by_header: {name: X-Beta, values: {\"1\\x7F\": b}}", "has no header's value"),
        ("by_header: {name: X-Beta, values: {'1 ': b}}", "has no header's value"), ("status: 301", "needs redirect or respond"),
        ("redirect: /b, respond: b", "exclude each other"), ("redirect: 'https://b.test', status: 200", "301, 302"),
        ("respond: b, status: 302", "400 to 599"), ("respond: b, status: 600", "is not between"), ("respond: ''", "is empty"),
        ("respond: null", "a value is missing"), ("redirect: b.test", "is not a URL or a path"), ("redirect: //b.test", "is not a URL"),
        ("redirect: 'ftp://b.test'", "is not a URL"), ("redirect: 'https://a@b.test'", "is not a URL"),
        ("redirect: \"/a\\r\\nb\"", "percent-encoded"), ("redirect: '/\\b.test'", "percent-encoded"),
        ("redirect: /new", "leads back to this route"), ("redirect: 'https://A.test/'", "leads back to this route"),
        ("rewrite: /_piko", "belongs to Piko"), ("rewrite: /_piko/v1", "belongs to Piko"), ("rewrite: /a/../b", "empty segment"),
        ("rewrite: b", "must start with a slash"), ("rewrite: /, strip_path: true", "exclude each other"),
        ("respond: 404", "is a status"), ("unavailable: /var/www/503.html", "is a file's name"), ("rewrite: /$2", "has a variable"),
        ("redirect: 'https://b.test/$1'", "has a variable"), ("redirect: 'https://b.test/$request_uri'", "has a variable"),
        ("unavailable: " + String(repeating: "x", count: 8_193), "longer than 8192"),
    ])
    func aMistakeNamesItsLine(keys: String, message: String) {
        let found = problem("{host: a.test, endpoint_id: a, \(keys)}")
        #expect(found.contains("file.yaml:2:") && found.contains(message), "\(found)")
    }

    @Test func aRedirectMayLeadToAnotherRouteOfItsHost() throws {
        let lists = [
            "{host: a.test, endpoint_id: a, redirect: /new/b}, {host: a.test, path: /new, endpoint_id: a}",
            "{host: '*.a.test', endpoint_id: a, redirect: 'https://www.a.test'}, {host: www.a.test, endpoint_id: a}",
            "{host: a.test, path: /old, endpoint_id: a, redirect: /older}",
            "{host: a.test, endpoint_id: a, redirect: 'https://a.test:8443'}",
        ]
        for list in lists { #expect(try !routes(list).isEmpty) }
        #expect(problem("{host: '*.a.test', endpoint_id: a, redirect: 'https://www.a.test'}").contains("leads back"))
        #expect(problem("{host: a.test, path: /old, endpoint_id: a, redirect: '/old/new?a'}").contains("leads back"))
    }

    @Test func theTextOfOneRouteAndOfAllIsBounded() throws {
        let page = String(repeating: "é", count: 4_096)
        let values = (0..<64).map { "'\($0)\(String(repeating: "é", count: 120))': b" }.joined(separator: ", ")
        let longest = "{host: a.test, endpoint_id: a, respond: \(page), unavailable: \(page), by_header: {name: A, values: {\(values)}}}"
        #expect(problem(longest).contains("takes more than 60000 bytes"))
        let route = try #require(try routes("{host: a.test, endpoint_id: a, respond: \(page)}").first)
        let many = (0..<171).map { number in
            var other = route
            other.path = "/\(number)"
            return other
        }
        #expect(throws: ConfigError.self) { try RouteCheck.validate(many, "routes", countMax: 200) }
        try RouteCheck.validate(Array(many.dropLast()), "routes", countMax: 200)
    }

    @Test func aStandInNeedsEachOfItsRulesAtTheMainEndpoint() throws {
        func rule(_ text: String, isOperators: Bool = true) throws -> PlainRule {
            PlainRule(try EndpointRule(settingText: text), isOperators: isOperators)
        }
        let check = "forward_auth.endpoint_id=auth&forward_auth.path=/"
        let main = [try rule("match=a&\(check)&timeout=5s"), try rule("match=*&max_body_bytes=5")]
        func missing(_ own: PlainRule) -> String? { StandInObjection.firstRule(of: [own], missingFrom: main) }
        #expect(missing(try rule("match=b&\(check)&affinity=cookie")) == nil)
        #expect(missing(try rule("match=b&timeout=1s")) == nil)
        #expect(missing(try rule("match=b&\(check)", isOperators: false)) == "b")
        #expect(missing(try rule("match=b&\(check)&token=required")) == "b")
        #expect(missing(try rule("match=b&max_body_bytes=4")) == "b")
    }
}
