// Tenants in files of their own: names, errors, and conflicts with other tenants.

import Testing

@testable import PikoConfig
@testable import PikoServerSettings

@Suite struct TenantFileTests {
    @Test(arguments: [
        ("acme.yaml", "acme"), ("acme.yml", "acme"), ("Acme.YAML", "Acme"), ("a.b.yaml", "a.b"), (".acme.yaml", nil), ("acme.yaml~", nil),
        (".acme.yaml.swp", nil), ("acme.yaml.new", nil), ("#acme.yaml#", nil), ("acme", nil), (".yaml", nil), ("README.md", nil),
    ])
    func knowsFilesOfTenants(_ file: String, _ tenant: String?) {
        #expect(TenantFile.tenant(of: file) == tenant)
    }

    private func read(_ text: String, tenant: String = "acme") throws(ConfigError) -> TenantConfig {
        try TenantFile.read("acme.yaml", tenant: tenant, environment: ["KEY": "secret"]) { (path: String, _: Int) throws(ConfigError) in
            path == "acme.yaml" ? Array(text.utf8) : Array("of the file\n".utf8)
        }
    }

    @Test func readsATenant() throws {
        let tenant = try read(
            "auth: {hmac_secret_key_file: key}\nproxy_auth: {hmac_secret_key: $KEY}\ndomains: [a.b]\nlimits: {max_streams: 3}\n")
        #expect(tenant.id == "acme" && tenant.auth.hmacSecretKey == "of the file" && tenant.proxyAuth.hmacSecretKey == "secret")
        #expect(tenant.domains == ["a.b"] && tenant.limits.streamsMax == TenantLimit(3) && tenant.isFromFile)
        // As editors on Windows save it.
        #expect(try read("\u{feff}id: acme\r\nauth:\r\n  hmac_secret_key: x\r\n").auth.hmacSecretKey == "x")
    }

    @Test(arguments: [
        ("", "acme.yaml: is empty"), ("# a note\n", "acme.yaml: is empty"),
        ("id: beta\n", "acme.yaml: id: is \"beta\", but the file's name is \"acme\""),
        ("limit: {}\n", "acme.yaml:1:1: unknown key \"limit\"; did you mean \"limits\"?"),
        (
            "auth: {hmac_secret_key: $MISSING}\n",
            "acme.yaml:1:25: the variable that is the value of \"hmac_secret_key\" is not set or empty"
        ),
    ])
    func refuses(_ text: String, _ message: String) {
        #expect(throws: ConfigError(message)) { try read(text) }
    }

    @Test func refusesANameThatIsNone() {
        #expect(throws: ConfigError.self) { try read("auth: {hmac_secret_key: x}", tenant: "a b") }
    }

    @Test func addsWhatFits() throws {
        func tenant(_ id: String, _ change: (inout TenantConfig) -> Void = { _ in }) -> (path: String, tenant: TenantConfig) {
            var tenant = TenantConfig()
            tenant.id = id
            tenant.auth.hmacSecretKey = "key of \(id)"
            tenant.isPublic = true
            change(&tenant)
            return ("\(id).yaml", tenant)
        }
        var config = ServerConfig()
        config.upstream.tenantLimits.streamsMax = TenantLimit(9)
        config.upstream.tenants = [tenant("first") { $0.domains = ["First.example.com"] }.tenant]
        let files = [
            tenant("a"), tenant("b") { $0.domains = ["first.example.com"] }, tenant("first"), tenant("c") { $0.isPublic = false },
            tenant("d") { $0.limits.tunnelsMax = TenantLimit(0) }, tenant("e") { $0.limits.streamsMax = TenantLimit(2) },
        ]
        var whole = TenantSet(config)
        let refused = files.filter { whole.add($0.tenant, $0.path) != nil }
        #expect(refused.map(\.tenant.id) == ["b", "first", "c", "d"])
        #expect(whole.config.upstream.tenants.map(\.id) == ["first", "a", "e"])
        #expect(whole.config.upstream.tenants.map(\.limits.streamsMax.value) == [nil, 9, 2])
    }

    @Test func defaultLimitsCountInTheMainFile() throws {
        let text =
            "upstream:\n  tenant_defaults: {limits: {max_tunnels: 5}}\n  tenants: [{id: a, auth: {hmac_secret_key: x}, public: true}]\n"
        #expect(try load(ServerConfig.self, "server --config.path f", text).upstream.tenants[0].limits.tunnelsMax == TenantLimit(5))
        let zero = text.replacing("5", with: "0")
        #expect(
            refusal(ServerConfig.self, "server check", zero).contains(
                "upstream.tenant_defaults.limits: a limit of 0 would stop all tenants"))
    }
}
