// Every key is either a guard or not, and each guard is known to all the code that protects guards.

import PikoBase
import PikoConfig
import PikoJSON
import PikoNodeState
import PikoOwners
import PikoRecords
import PikoServerSettings
import Testing

@testable import PikoSupervisor

@Suite struct GuardSettingsTests {
    /// Keys and whole sections whose removal lets nobody in.
    private static let harmless = """
        log grace_period shutdown_delay reload server cluster acme fleet events stream trusted_proxies
        proxy.bind_addr proxy.advertise_addr proxy.public_url proxy.routes proxy.access_log proxy.trace proxy.infer_tenant proxy.affinity
        proxy.affinity_same_site proxy.drop_shared_cookies proxy.error_page proxy.error_page_file proxy.proxy_protocol proxy.timeout
        proxy.reconnect_wait proxy.limits proxy.http proxy.http2
        proxy.tls.cert proxy.tls.key proxy.tls.certs proxy.tls.client proxy.tls.passthrough
        proxy.ports.0.bind_addr proxy.ports.0.route proxy.ports.0.endpoint_id proxy.ports.0.protocol proxy.ports.0.proxy_protocol
        proxy.ports.0.limits proxy.ports.0.tls.cert proxy.ports.0.tls.key proxy.ports.0.tls.certs
        upstream.host upstream.bind_addr upstream.advertise_addr upstream.limits upstream.tenants_dir upstream.tenant_defaults
        upstream.access_log upstream.rebalance upstream.direct upstream.congestion_control upstream.proxy_protocol
        upstream.tls.cert upstream.tls.key upstream.tls.certs upstream.tls.client
        admin.bind_addr admin.advertise_addr admin.host admin.proxy_protocol admin.limits
        admin.tls.cert admin.tls.key admin.tls.certs admin.tls.client
        """.split(whereSeparator: \.isWhitespace).map(String.init)

    /// A rule with a login can't be applied without this section, so its removal opens nothing by itself.
    private static let login = "login"
    private static let secret = "hmac_secret_key: 0123456789abcdef0123456789abcdef"
    private static let port = "bind_addr: ':9000', endpoint_id: a"
    private static let tls = "cert: c, key: k"

    /// For each shared guard: a file with it, and one without.
    private static let removals: [(key: String, with: String, without: String)] = [
        ("proxy.auth", "proxy.auth: {\(secret)}", "{}"),
        ("proxy.access.allow", "proxy.access.allow: [10.0.0.1]", "{}"),
        ("proxy.access.deny", "proxy.access.deny: [10.0.0.1]", "{}"),
        ("proxy.public_http", "proxy: {auth: {\(secret)}, public_http: false}", "proxy: {auth: {\(secret)}, public_http: true}"),
        ("proxy.refuse_http_to_tcp", "proxy.refuse_http_to_tcp: true", "proxy.refuse_http_to_tcp: false"),
        ("proxy.tls.client_cas", "proxy.tls: {\(tls), client_cas: a}", "proxy.tls: {\(tls)}"),
        ("proxy.ports.0.access.allow", "proxy.ports: [{\(port), access: {allow: [10.0.0.1]}}]", "proxy.ports: [{\(port)}]"),
        ("proxy.ports.0.access.deny", "proxy.ports: [{\(port), access: {deny: [10.0.0.1]}}]", "proxy.ports: [{\(port)}]"),
        ("proxy.ports.0.tls.client_cas", "proxy.ports: [{\(port), tls: {\(tls), client_cas: a}}]", "proxy.ports: [{\(port)}]"),
        (
            "proxy.ports.0.tenants", "proxy.ports: [{bind_addr: ':9000', route: sni}]",
            "proxy.ports: [{bind_addr: ':9000', route: sni, tenants: all}]"
        ),
        ("upstream.auth", "upstream.auth: {\(secret)}", "{}"),
        ("upstream.tenants", "upstream.tenants: [{id: a, auth: {\(secret)}}]", "{}"),
        ("upstream.access.allow", "upstream.access.allow: [10.0.0.1]", "{}"),
        ("upstream.access.deny", "upstream.access.deny: [10.0.0.1]", "{}"),
        ("upstream.tls.client_cas", "upstream.tls: {\(tls), client_cas: a}", "upstream.tls: {\(tls)}"),
        ("proxy.issuers.0", "proxy.issuers: [{id: a, issuer: b, jwks: {endpoint: 'https://c.test/'}}]", "{}"),
        ("admin.auth", "admin.auth: {\(secret)}", "{}"),
    ]

    private var keys: [String] {
        let schema = ServerConfig.schema
        return (schema.settings + schema.lists.flatMap { $0.settings(0) }).map(\.path).filter { $0 != "endpoints" && $0 != "rules" }
    }

    private func file(_ text: String) -> ConfigFile { ConfigFile(name: "test.yaml", bytes: Array(text.utf8)) }

    private func config(_ text: String) throws -> ServerConfig {
        try ServerConfig.given(Invocation(command: .serverCheck), stored: [], file: file(text), environment: [:]).value
    }

    @Test func everyKeyIsClassified() {
        for key in keys {
            let isHarmless = SettingValues.isKey(key, in: Self.harmless)
            #expect(GuardSettings.contains(key) != isHarmless, "add \(key) either to GuardSettings or to the harmless keys")
        }
    }

    @Test func everySharedGuardHasARemoval() {
        let covered = Self.removals.map(\.key) + [Self.login]
        for key in keys where GuardSettings.contains(key) && SharedKeys.contains(key) {
            #expect(SettingValues.isKey(key, in: covered), "add \(key) to the removals")
        }
    }

    @Test func applyReportsEachRemovalOnce() throws {
        for removal in Self.removals {
            let old = try config(removal.with)
            let new = try config(removal.without)
            let reports = LostGuards.others(from: old, to: new) + GuardSettings.warnings(from: old, to: new)
            #expect(reports.count == 1, "\(removal.key): \(reports)")
            #expect(GuardSettings.warnings(from: new, to: old).isEmpty, "\(removal.key)")
        }
    }

    @Test func theRecordsOfEachGuardHaveTheHighestLevel() throws {
        for removal in Self.removals {
            let field = SettingsBundle.field(of: removal.key == "proxy.issuers.0" ? "proxy.issuers" : removal.key)
            var map = RecordMap()
            let changes = FieldRecords(.settingsField, id: "shared").changes(for: [field: .string("a")])
            try map.apply(changes, as: RecordAuthor(node: "a", run: 1))
            #expect(map.all.map(\.level) == [.guards], "\(removal.key)")
        }
    }

    @Test func aConcurrentRemovalUndoesNoGuard() throws {
        for removal in Self.removals where !removal.key.contains(".0") {
            for (key, texts) in try SettingValues(file(removal.with)).under(removal.key).texts {
                let value = JSONValue(strings: texts)
                var merged = RecordMap()
                for (run, written) in [value, .null].enumerated() {
                    var map = RecordMap()
                    let changes = FieldRecords(.settingsField, id: "shared").changes(for: [key: written])
                    try map.apply(changes, as: RecordAuthor(node: "a", run: UInt64(run)))
                    merged.insert(map.all)
                }
                #expect(FieldRecords(.settingsField, id: "shared", overrides: merged.all).fields[key] == value, "\(key)")
            }
        }
    }

    @Test func aRecordsLevelSaysWhetherItKeepsSomebodyOut() throws {
        let user = RecordKey(.user, "1")
        let table: [(change: RecordChange, level: RecordLevel)] = [
            (.set(RecordKey(.node, "a"), [1]), .members),
            (.set(user, [1]), .others),
            (.set(RecordKey(RecordKind("acme"), "a"), [1]), .others),
            (.restrict(RecordKey(.listedRevocation, "1 sub * a"), [1]), .others),
            (.end(user), .guards),
            (OwnerRecords.revoke(Revocation(.subject, "a")), .guards),
            (.restrict(RecordKey(.rule, "a"), [1]), .guards),
            (.restrict(RecordKey(.rule, "a"), nil), .guards),
        ]
        for row in table {
            var map = RecordMap()
            try map.apply([row.change], as: RecordAuthor(node: "a", run: 1))
            #expect(map.all.map(\.level) == [row.level], "\(row.change.key)")
        }
    }
}
