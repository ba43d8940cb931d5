// Tenants in the server's configuration: from a file, as text for workers, and what is refused.

import PikoConfig
import Testing
@testable import PikoServerSettings

@Suite struct TenantConfigTests {
    static let text = """
        upstream:
          tenants:
            - id: acme
              auth: {hmac_secret_key: secret, audience: a}
              proxy_auth: {jwks: {endpoint: "https://id.example.com/keys"}}
              domains: [acme.example.com, Acme.Test]
              limits: {max_tunnels: 1, max_endpoints: 2, max_streams: 3, max_request_rate: 4}
            - id: b-2.x_y
              auth: {hmac_secret_key: other}
              public: true
              suspended: true
        """

    @Test func takesTenantsFromAFile() throws {
        let config = try load(ServerConfig.self, "server --config.path f", Self.text)
        let tenants = config.upstream.tenants
        #expect(tenants.map(\.id) == ["acme", "b-2.x_y"])
        #expect(tenants[0].auth.hmacSecretKey == "secret" && tenants[0].auth.audience == "a" && tenants[0].domains == ["acme.example.com", "Acme.Test"])
        #expect(tenants[0].proxyAuth.jwks.endpoint == "https://id.example.com/keys" && !tenants[1].proxyAuth.isEnabled)
        let limits = tenants[0].limits
        #expect([limits.tunnelsMax, limits.endpointsMax, limits.streamsMax, limits.requestRateMax] == [1, 2, 3, 4].map { TenantLimit($0) })
        #expect(tenants.map(\.isPublic) == [false, true] && tenants.map(\.isSuspended) == [false, true])
        #expect(try tenants.map { try TenantConfig(flattened: $0.flattened) } == tenants)
        #expect(try ServerConfig(flattened: config.flattened) == config)
    }

    /// Workers are told of each by itself, and only what is not the default: there is room for thousands.
    @Test func thousandsOfTenantsHaveRoom() throws {
        var config = ServerConfig()
        for index in 0..<TenantConfig.countMax {
            var tenant = TenantConfig()
            tenant.id = "tenant-\(index)"
            tenant.auth.hmacSecretKey = "a secret of 32 bytes, more or less"
            tenant.domains = ["\(tenant.id).example.com"]
            config.upstream.tenants.append(tenant)
        }
        try config.validate()
        #expect(config.upstream.tenants[0].flattened.count == 3)
        config.upstream.tenants.append(TenantConfig())
        #expect(throws: ConfigError("upstream.tenants: are more than 4096")) { try config.validate() }
    }

    /// What another version wrote: keys that this one lacks are left out, those of tenants are not.
    @Test func understandsWhatAnotherVersionWrote() throws {
        let config = try load(ServerConfig.self, "server --config.path f", Self.text)
        let strange = [("later.key", "1"), ("upstream.tenants.0.later", "1"), ("upstream.tenants.x.id", "1"), ("upstream.tenants.0", "1")]
        let understood = ServerConfig.understood(config.flattened + strange)
        #expect(understood.map(\.0) == config.flattened.map(\.0))
        #expect(try ServerConfig(flattened: understood) == config)
    }

    @Test(arguments: [
        ("- id: a", "file.yaml:3:7: upstream.tenants.0.auth: has no key: anybody could be tenant \"a\""),
        ("- id: a\n  auth: {audience: x}", "file.yaml:4:14: upstream.tenants.0.auth.audience: is set without a key, so anyone could use the port; add a key"),
        ("- auth: {hmac_secret_key: x}", "file.yaml:3:7: upstream.tenants.0.id is missing"),
        ("- id: a/b", "file.yaml:3:11: upstream.tenants.0.id: \"a/b\" is not a valid tenant name (1 to 63 letters, digits, \"-\", \"_\" and \".\")"),
        ("- id: \"\"", "file.yaml:3:11: upstream.tenants.0.id: \"\" is not a valid tenant name (1 to 63 letters, digits, \"-\", \"_\" and \".\")"),
        ("- {id: a, auth: {hmac_secret_key: x}}\n- {id: a, auth: {hmac_secret_key: y}}", "file.yaml:4:8: upstream.tenants.1.id: \"a\" is there twice"),
        ("- {id: a, auth: {hmac_secret_key: x}, domains: [x.y, X.Y]}", "file.yaml:3:43: upstream.tenants.0.domains: \"X.Y\" is there twice"),
        (
            "- {id: a, auth: {hmac_secret_key: x}, public: true, proxy_auth: {hmac_secret_key: y}}",
            "file.yaml:3:43: upstream.tenants.0.public: can't be combined with a key in proxy_auth; remove one of them"
        ),
        ("- {id: a, auth: {hmac_secret_key: x}, limits: {max_streams: -1}}", "file.yaml:3:65: upstream.tenants.0.limits.max_streams: \"-1\" is not within 0 to 4294967294"),
        (
            "- {id: a, auth: {hmac_secret_key: x}, domains: [\"*.y\"]}",
            "file.yaml:3:53: upstream.tenants.0.domains: \"*.y\" is not a domain (for example acme.example.com)"
        ),
        (
            "- {id: a, auth: {hmac_secret_key: x}, proxy_auth: {issuer: i}}",
            "file.yaml:3:56: upstream.tenants.0.proxy_auth.issuer: is set without a key, so anyone could use the port; add a key"
        ),
    ])
    func refuses(_ tenants: String, _ expected: String) {
        let indented = tenants.split(separator: "\n").map { "    \($0)" }.joined(separator: "\n")
        #expect(throws: ConfigError(expected)) {
            try load(ServerConfig.self, "server --config.path f", "upstream:\n  tenants:\n\(indented)\n")
        }
    }

    // MARK: What is dangerous

    private static let open = "upstream:\n  tenants:\n    - {id: acme, auth: {hmac_secret_key: x}}\n    - {id: beta, auth: {hmac_secret_key: y}, public: true}\n"

    /// A forgotten key must open no tenant: check says so, and a start closes that tenant's endpoints alone.
    @Test func aTenantIsOpenOnlyWhenItSaysSo() throws {
        let message =
            "file.yaml:3:7: upstream.tenants.0.proxy_auth: has no key and neither has proxy.auth, so anyone could use the endpoints of \"acme\"; set a key, or public: true to allow that"
        #expect(refusal(ServerConfig.self, "server check", Self.open) == "config: \(message)")
        let started = try load(ServerConfig.self, "server --config.path f", Self.open)
        #expect(started.upstream.tenants[0].proxyAuth.isEnabled && !started.upstream.tenants[0].isSuspended)
        #expect(!started.upstream.tenants[1].proxyAuth.isEnabled && !started.proxy.auth.isEnabled)
        #expect(started.tolerated.map(\.tenant) == ["acme"] && started.tolerated[0].message == message)
    }

    /// Whoever closed the port itself meant something.
    @Test(arguments: [
        "proxy: {auth: {hmac_secret_key: z}}", "proxy: {access: {allow: [10.0.0.0/8]}}",
        "proxy: {tls: {cert: c, key: k, client_cas: a}}",
    ])
    func aClosedPortClosesItsTenants(_ proxy: String) throws {
        #expect(refusal(ServerConfig.self, "server check", "\(proxy)\n\(Self.open)") == "accepted")
    }

    /// In a token 0 lets nothing in; here it meant no limit.
    @Test(arguments: ["max_tunnels", "max_endpoints", "max_streams", "max_request_rate"]) func aLimitOfZeroIsRefused(_ key: String) throws {
        let text = "upstream:\n  tenants:\n    - {id: acme, auth: {hmac_secret_key: x}, public: true, limits: {\(key): 0}}\n    - {id: b, auth: {hmac_secret_key: y}, public: true}\n"
        #expect(
            refusal(ServerConfig.self, "server check", text)
                == "config: file.yaml:3:69: upstream.tenants.0.limits.\(key): is 0, which allows nothing; write suspended: true to suspend \"acme\", or remove the key for no limit")
        let started = try load(ServerConfig.self, "server --config.path f", text)
        #expect(started.upstream.tenants.map(\.isSuspended) == [true, false])
    }

    /// Both take each other's tokens; an audience of its own, or an issuer, closes that.
    @Test(arguments: [
        ("{hmac_secret_key: x}", "{hmac_secret_key: x}", true), ("{hmac_secret_key: x}", "{hmac_secret_key: y}", false),
        ("{hmac_secret_key: x, audience: a}", "{hmac_secret_key: x, audience: b}", false),
        ("{hmac_secret_key: x, audience: a}", "{hmac_secret_key: x}", true),
        ("{jwks: {endpoint: \"https://id/k\"}, issuer: a}", "{jwks: {endpoint: \"https://id/k\"}, issuer: b}", false),
        ("{jwks: {endpoint: \"https://id/k\"}}", "{jwks: {endpoint: \"https://id/k\"}}", true),
    ])
    func warnsOfSharedKeys(_ one: String, _ other: String, _ isShared: Bool) throws {
        let text = "upstream:\n  tenants:\n    - {id: acme, auth: \(one), public: true}\n    - {id: beta, auth: \(other), public: true}\n"
        let warnings = try load(ServerConfig.self, "server check --config.path f", text).warnings
            .prefix { !$0.message.hasSuffix(SecretStrength.hint) }
        #expect(warnings.map(\.key) == (isShared ? ["upstream.tenants.1.auth"] : []))
        #expect(warnings.allSatisfy { $0.message.hasPrefix("\"beta\" and \"acme\" use the same key") })
    }

    private struct Missing: Error, CustomStringConvertible { var description = "/gone: No such file or directory" }

    /// One tenant's key file is missing: a start goes on, and nobody has a token for that tenant until it is there.
    @Test func aMissingKeyFileConcernsItsTenantAlone() throws {
        let text = "upstream:\n  tenants:\n    - {id: acme, auth: {hmac_secret_key_file: /gone}, public: true}\n    - {id: beta, auth: {hmac_secret_key: y}, public: true}\n"
        let read = { (path: String, _: Int) throws(Missing) -> [UInt8] in
            guard path != "/gone" else { throw Missing() }
            return Array(text.utf8)
        }
        let start = try invocation("server --config.path f")
        let config = try ServerConfig(start, environment: [:], read: read)
        #expect(config.tolerated.map(\.message) == ["upstream.tenants.acme.auth.hmac_secret_key_file: /gone: No such file or directory"])
        #expect(config.tolerated.map(\.tenant) == ["acme"])
        #expect(config.upstream.tenants[0].auth.isEnabled && config.upstream.tenants[0].auth.keys("a").isEmpty)
        #expect(throws: ConfigError.self) { try ServerConfig(start.strictly, environment: [:], read: read) }
    }

    // MARK: Changes

    @Test func changesCallTenantsByTheirNames() throws {
        func config(_ tenants: String) throws -> ServerConfig { try load(ServerConfig.self, "server check --config.path f", "upstream: {tenants: [\(tenants)]}") }
        let old = try config("{id: a, auth: {hmac_secret_key: x}, public: true}, {id: b, auth: {hmac_secret_key: y}, public: true}")
        let new = try config("{id: b, auth: {hmac_secret_key: y}, public: true, limits: {max_streams: 3}}, {id: c, auth: {hmac_secret_key: z}, public: true}")
        #expect(ServerConfig.changes(old, new) == ["upstream.tenants.a", "upstream.tenants.b.limits.max_streams", "upstream.tenants.c"])
        #expect(ServerConfig.changes(old, old).isEmpty)
        let changes = TenantChanges(from: old.upstream.tenants, to: new.upstream.tenants)
        #expect(changes.changed.map(\.id) == ["b", "c"] && changes.gone == ["a"])
    }
}
