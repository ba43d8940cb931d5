// Tenants at their limits: in files, in messages to workers, and in the state that an upgrade hands over.

import Glibc
import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import Testing

@testable import PikoSupervisor
@testable import PikoServerSettings

@Suite struct LargeTenantTests {
    /// Every list is full, and the values have 120,000 bytes.
    private func largest() -> TenantConfig {
        var tenant = TenantConfig()
        tenant.id = "large"
        tenant.isPublic = true
        let blocks = (0..<1_024).map { "10.\($0 / 256).\($0 % 256).0/24" }
        (tenant.access.allow, tenant.access.deny, tenant.proxyAccess.allow, tenant.proxyAccess.deny) = (blocks, blocks, blocks, blocks)
        tenant.domains = (0..<1_024).map { "d\($0).example.com" }
        tenant.auth.hmacSecretKey = String(repeating: "k", count: 120_000 - tenant.flattened.reduce(0) { $0 + $1.1.utf8.count })
        return tenant
    }

    @Test func theLargestTenantReachesAWorker() throws {
        var tenant = largest()
        try ServerConfig().check(tenant, "f")
        var bytes = ByteBuffer()
        tenant.message(packed: tenant.packed).encode(into: &bytes)
        guard case .tenant(_, let settings) = try ControlMessage.decode(bytes.span, from: .supervisor) else {
            throw ConfigError("no tenant")
        }
        #expect(try TenantConfig(flattened: TenantConfig.unpacked(settings.map { ($0.key, $0.value) })) == tenant)
        tenant.auth.hmacSecretKey += "k"
        #expect(throws: ConfigError.self) { try ServerConfig().check(tenant, "f") }
    }

    /// The commas between list items count, too.
    @Test(arguments: [(21_000, true), (21_900, false)]) func manyShortItemsFitOrAreRefused(count: Int, fits: Bool) throws {
        var tenant = TenantConfig()
        (tenant.id, tenant.isPublic, tenant.auth.hmacSecretKey) = ("a", true, "k")
        tenant.claims.ports = (0..<count).map { "\(20_000 + $0)" }
        guard fits else {
            let error = ConfigError("f: a: has too many list items; use port ranges and wildcard hosts in its claims")
            #expect(throws: error) { try ServerConfig().check(tenant, "f") }
            return
        }
        try ServerConfig().check(tenant, "f")
        var bytes = ByteBuffer()
        tenant.message(packed: tenant.packed).encode(into: &bytes)
        let size = bytes.count
        #expect(size > 126_000)
    }

    @Test func aValueTooLongForAMessageIsRefused() {
        var tenant = TenantConfig()
        tenant.id = "a"
        tenant.auth.hmacSecretKey = String(repeating: "k", count: 65_537)
        #expect(throws: ConfigError("f: a.auth.hmac_secret_key: is longer than 65536 bytes")) { try ServerConfig().check(tenant, "f") }
    }

    @Test func aLargeTenantSurvivesAnUpgrade() throws {
        var small = TenantConfig()
        small.id = "small"
        small.auth.hmacSecretKey = "k"
        var config = ServerConfig()
        config.upstream.tenants = [small, largest()]
        let pairs = GenerationSetup(config).differing
        #expect(try ServerConfig(differing: pairs) == config)
    }

    @Test func aFolderChangesOnlyOnce() throws {
        let path = "/tmp/piko-test-tenants-\(getpid())"
        let files = ["a", "b", "c"].map { "\(path)/\($0).yaml" }
        try FileContents.makePrivateDirectory(path)
        defer {
            files.forEach(FileContents.remove)
            FileContents.removeDirectory(path)
        }
        for file in files {
            try FileContents.replace(file, with: Array("auth: {hmac_secret_key: k}\npublic: true\n".utf8), isDurable: false)
        }
        var folder = TenantFolder()
        let changes = (0..<2).map { _ in folder.refresh(path, environment: nil, ServerConfig()) }
        #expect(changes == [true, false])
        let ids = folder.adding(to: ServerConfig()).upstream.tenants.map(\.id)
        #expect(ids == ["a", "b", "c"])
    }
}
