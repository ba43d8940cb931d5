// Whether a tenant with a reused name is the same customer (docs/dev/tenant-files.md).

import PikoConfig
import PikoRecords
import PikoServerSettings
import Testing

@testable import PikoSupervisor

@Suite struct TenantIdentitiesTests {
    /// A step is "-" without the tenant, or its source and its keys, such as "file:new,old". "+route" adds a route to it.
    private static func config(_ step: Substring) throws -> ServerConfig {
        var config = ServerConfig()
        config.server.domain = "piko.test"
        if step.hasSuffix("+route") { config.proxy.routes = [try HostRoute(settingText: "shop.test=acme/web")] }
        let words = step.prefix { $0 != "+" }.split { $0 == ":" || $0 == "," }.map(String.init)
        guard words.count > 1 else { return config }
        var pairs = [("id", "acme"), ("auth.hmac_secret_key", words[1])]
        pairs += words.dropFirst(2).map { ("auth.extra_hmac_secret_keys", $0) }
        var tenant = try TenantConfig(flattened: pairs)
        tenant.ownerID = words[0] == "file" ? "" : "1"
        tenant.isAdopted = words[0] == "adopted"
        config.upstream.tenants = [tenant]
        return config
    }

    @Test(arguments: [
        ("file:a file:b", true, "same"),
        ("file:a - file:a", true, "same"),
        ("file:a - file:b,a", true, "same"),
        ("file:a - file:b", false, "new"),
        ("file:a - file:b", true, "new, closed"),
        ("file:a - record:b", true, "new"),
        ("file:a+route -+route file:a+route", false, "same"),
        ("file:a+route -+route file:b+route", false, "new, closed"),
        ("file:a+route -+route record:b+route", false, "new, closed"),
        ("file:a+route -+route file:b+route file:b", false, "new"),
        ("file:a - file:b file:a", false, "new, outdated"),
        ("file:a+route adopted:a+route adopted:b+route", true, "same"),
        ("file:a - adopted:a", true, "same"),
        ("file:a adopted:a - file:b", true, "new, closed"),
    ])
    func tellsCustomersApart(history: String, hasDevices: Bool, expected: String) throws {
        let enrolments = TenantIdentities.Enrolments(used: { _ in hasDevices ? ["image"] : [] }, isRevoked: { _, _ in false })
        let configs = try history.split(separator: " ").map(Self.config)
        var map = RecordMap()
        var current = TenantIdentities()
        for config in configs {
            let next = TenantIdentities(config)
            let changes = next.changes(since: current, in: map, enrolments)
            try map.apply(changes, as: RecordAuthor(node: "a", run: 1))
            current = next
        }
        let tenant = try #require(configs.last?.upstream.tenants.first)
        var verdict = map.id(of: tenant).isEmpty ? "same" : "new"
        if !current.inheritors(in: map, enrolments).isEmpty { verdict += ", closed" }
        if !current.outdatedFiles(in: map).isEmpty { verdict += ", outdated" }
        #expect(verdict == expected)
    }
}
