// Routes in files and flags, and what is refused.

import PikoBase
import Testing

@testable import PikoConfig
@testable import PikoServerSettings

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
        let start = "proxy: {public_url: 'https://*.all.test', routes: [own.test=acme/web]}\nupstream:\n  tenants:\n"
        let acme = tenant("acme", "domains: [Acme.test], public_url: 'http://*.url.test:80', routes: [shop.test/a=web, '*.wild.test=web']")
        let table = [
            ("beta.test=web", "accepted"), ("a.b.wild.test=web", "accepted"), ("SHOP.test/b=web", "tenant \"acme\" has the host"),
            ("own.test/b=web", "proxy.routes has the host"), ("*.all.test=web", "in a domain of proxy.public_url"),
            ("*.test=web", "tenant \"acme\" has a route in"), ("b.test=acme/web", "is not one of the tenant's endpoints"),
        ]
        for (route, message) in table {
            #expect(problem(start + acme + tenant("beta", "routes: ['\(route)']")).contains(message), "\(route)")
        }
        for host in ["web.acme.test", "acme.test", "*.acme.test", "*.url.test", "www.wild.test"] {
            let beta = tenant("beta", "routes: ['\(host)=web']")
            #expect(problem(start + acme + beta).contains("in a domain of tenant \"acme\""), "\(host)")
            #expect(problem(start + beta + acme).contains("tenant \"beta\" has a route in"), "\(host)")
        }
    }

    @Test func routesThatCanNeverWork() {
        #expect(problem("proxy: {routes: [a.test=web]}\nupstream: {tenants_dir: /t}").contains("write TENANT/web"))
        #expect(problem("proxy: {routes: [a.test=web]}\nupstream: {bind_addr: ':8000', host: A.test}").contains("only agents connect"))
    }

    @Test func whatAPublicURLCovers() {
        let table: [(String, String?, String?)] = [
            ("", nil, nil), ("https://piko.test/*", nil, nil), ("https://*.Piko.test.:8443/a", "piko.test", "web-eu"),
            ("http://*-eu.piko.test", "piko.test", "web"), ("https://a.*.piko.test", "piko.test", nil), ("https://*.test", "test", nil),
        ]
        for (url, domain, endpoint) in table {
            #expect(PublicHost(url: url).domain == domain && PublicHost(url: url).endpoint(of: "web-eu.piko.test") == endpoint, "\(url)")
        }
    }

    @Test func namesHaveOneSpelling() {
        #expect(DomainName.normalised("Shop.Example.COM.") == "shop.example.com")
        for name in ["", ".", "a..b", "a b", "1.2.3.4", "a.b..", String(repeating: "a", count: 64)] {
            #expect(DomainName.normalised(name) == nil)
        }
    }
}
