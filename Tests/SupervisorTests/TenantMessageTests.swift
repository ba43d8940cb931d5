// Workers and the next supervisor get exactly the tenant that was checked.

import PikoConfig
import PikoControl
import Testing

@testable import PikoSupervisor
@testable import PikoServerSettings

@Suite struct TenantMessageTests {
    private func tenant(isLarge: Bool) throws -> TenantConfig {
        var tenant = TenantConfig()
        (tenant.id, tenant.isPublic, tenant.auth.hmacSecretKey) = ("acme", true, "k")
        tenant.routes = try ["a.test=web", "b.test=web,other.test=web", "c.test=a,b", "d.test=web"].map(HostRoute.init(settingText:))
        tenant.auth.extraSecrets = ["a", "\u{301}b", ", ,", "\u{A0}", "\u{A0}c", "d"]
        tenant.domains = (0..<(isLarge ? 1_024 : 2)).map { "d\($0).example.com" }
        return tenant
    }

    @Test(arguments: [false, true]) func itemsArriveWhole(isLarge: Bool) throws {
        var config = ServerConfig()
        config.upstream.tenants = [try tenant(isLarge: isLarge)]
        try config.validate()
        #expect(try [TenantConfig(flattened: TenantConfig.unpacked(config.upstream.tenants[0].packed))] == config.upstream.tenants)
        #expect(try ServerConfig(differing: GenerationSetup(config).differing) == config)
    }

    @Test func anUnreadableTenantIsSuspendedAndKeepsItsDomains() throws {
        var config = ServerConfig()
        config.gracePeriod = .seconds(7)
        config.upstream.tenants = [try tenant(isLarge: false), try tenant(isLarge: false)]
        config.upstream.tenants[1].id = "beta"
        let read = try ServerConfig(differing: GenerationSetup(config).differing + [("large_tenant.limits.max_tunnels", "many")])
        config.upstream.tenants[1].isSuspended = true
        #expect(read == config)
    }

    @Test func filesThatPermitTheSamePortSurviveAnUpgrade() throws {
        var config = ServerConfig()
        for id in ["acme", "beta"] {
            var tenant = TenantConfig()
            (tenant.id, tenant.isPublic, tenant.auth.hmacSecretKey, tenant.claims.ports) = (id, true, "k", ["20000"])
            config.upstream.tenants.append(tenant.inFile)
        }
        try config.validate()
        #expect(try ServerConfig(differing: GenerationSetup(config).differing).upstream.tenants.map(\.inFile) == config.upstream.tenants)
    }

    @Test func secretsFromFilesArriveUntrimmed() throws {
        var config = ServerConfig()
        (config.proxy.auth.hmacSecretKey, config.proxy.auth.extraSecrets) = ("k", ["\u{A0}", "a\u{2028}"])
        config.cluster.gossip.secretKeys = ["\u{FEFF}" + String(repeating: "k", count: 256)]
        #expect(try ServerConfig(flattened: config.workerSettings) == config)
    }
}
