// Routes in files and flags, and what is refused.

import PikoBase
import Testing

@testable import PikoConfig

@Suite struct HostRouteTests {
    private func problem(_ text: String) -> String { refusal(ServerConfig.self, "server check --config.path file.yaml", text) }

    private func tenant(_ id: String, _ rest: String) -> String {
        "    - {id: \(id), public: true, auth: {hmac_secret_key: a key that is long enough for \(id)}, \(rest)}\n"
    }

    @Test func filesFlagsAndTheTextFormAgree() throws {
        let file = "proxy:\n  routes:\n    - {host: Shop.Test., path: /api/, endpoint_id: acme/api, strip_path: true}\n    - '*.test=web'\n"
        let config = try load(ServerConfig.self, "server --config.path file.yaml", file)
        #expect(config.proxy.routes.map(\.settingText) == ["shop.test/api=acme/api/", "*.test=web"])
        #expect(try load(ServerConfig.self, "server --proxy.routes shop.test/api=acme/api/,*.test=web") == config)
        #expect(try ServerConfig(flattened: config.flattened) == config)
        #expect(!config.workerSettings.contains { $0.0 == "proxy.routes" })
    }

    @Test func mistakesNameTheirPlace() {
        let table = [
            ("{host: 'https://a.test', endpoint_id: a}", "2:19: proxy.routes.host: \"https://a.test\" is not a host name"),
            ("{host: 'a.test:443', endpoint_id: a}", "without a scheme, port or path"),
            ("{host: 10.0.0.1, endpoint_id: a}", "is not a host name"),
            ("{host: 'a.*.test', endpoint_id: a}", "is not a host name"),
            ("{host: bücher.test, endpoint_id: a}", "xn--"),
            ("{host: a.test}", "2:12: proxy.routes.endpoint_id is missing"),
            ("{host: a.test, endpoint: a}", "unknown key \"endpoint\" in proxy.routes"),
            ("{host: a.test, endpoint_id: a/}", "is empty"),
            ("{host: a.test, path: api, endpoint_id: a}", "must start with a slash"),
            ("{host: a.test, path: /api/*, endpoint_id: a}", "already covers everything below it"),
            ("{host: a.test, path: /a/../b, endpoint_id: a}", "has an empty segment"),
            ("{host: a.test, path: /a%2fb, endpoint_id: a}", "only plain segments"),
            ("a.test", "write HOST=ENDPOINT"),
            ("a.test/=a, A.test=b", "2:23: proxy.routes.1: \"a.test\" has two routes"),
        ]
        for (item, message) in table {
            let said = problem("proxy:\n  routes: [\(item)]\n")
            #expect(said.contains(message), "\(said)")
        }
    }

    @Test func aHostHasOneOwner() {
        let start = "proxy: {routes: [own.test=web]}\nupstream:\n  tenants:\n"
        let acme = tenant("acme", "domains: [Acme.test], routes: [shop.test/a=web]")
        #expect(problem(start + acme + tenant("beta", "routes: ['*.test=web']")) == "accepted")
        #expect(problem(start + acme + tenant("beta", "routes: [SHOP.test/b=web]")).contains("tenant \"acme\" has the host"))
        #expect(problem(start + tenant("beta", "routes: [own.test/b=web]")).contains("proxy.routes has the host"))
        #expect(problem(start + acme + tenant("beta", "routes: [web.acme.test=web]")).contains("in a domain of tenant \"acme\""))
        #expect(problem(start + tenant("beta", "routes: ['*.acme.test=web']") + acme).contains("tenant \"beta\" has a route in"))
        #expect(problem(start + tenant("beta", "routes: [b.test=acme/web]")).contains("is not one of the tenant's endpoints"))
    }

    @Test func namesHaveOneSpelling() {
        #expect(DomainName.normalised("Shop.Example.COM.") == "shop.example.com")
        for name in ["", ".", "a..b", "a b", "1.2.3.4", "a.b..", String(repeating: "a", count: 64)] { #expect(DomainName.normalised(name) == nil) }
    }
}
