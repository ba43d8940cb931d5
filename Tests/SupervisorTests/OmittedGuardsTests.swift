// Which changes drop a guard by leaving it out, and which bring two tenants with one key.

import PikoConfig
import PikoNodeState
import PikoServerSettings
import Testing

@Suite struct OmittedGuardsTests {
    private static let port = "bind_addr: ':9000', endpoint_id: a"
    private static let tenant = "id: a, auth: {hmac_secret_key: x}"

    private static let settings: [(old: String, new: String, omits: Bool)] = [
        ("proxy.access.deny: [10.0.0.1]", "proxy.access.deny: []", true),
        ("proxy.access.deny: [10.0.0.1]", "proxy.access.deny: [10.0.0.2]", false),
        ("upstream.access.deny: [10.0.0.1]", "upstream.access.deny: []", true),
        ("proxy.ports: [{\(port), access: {allow: [10.0.0.1]}}]", "proxy.ports: [{\(port)}]", true),
        ("proxy.ports: [{\(port), access: {allow: [10.0.0.1]}}]", "proxy.ports: [{\(port), access: {allow: [10.0.0.2]}}]", false),
        ("proxy.ports: [{\(port), access: {allow: [10.0.0.1]}}]", "proxy.ports: []", false),
        ("proxy.ports: [{\(port), tls: {cert: c, key: k, client_cas: a}}]", "proxy.ports: [{\(port)}]", true),
        ("upstream.tenants: [{\(tenant)}]", "upstream.tenants: []", true),
        ("upstream.tenants: [{\(tenant)}]", "upstream.tenants: [{\(tenant), public: true}]", false),
        ("upstream.tenants: [{\(tenant), proxy_auth: {hmac_secret_key: y}}]", "upstream.tenants: [{\(tenant)}]", true),
        ("upstream.tenants: [{\(tenant), access: {allow: [10.0.0.1]}}]", "upstream.tenants: [{\(tenant)}]", true),
        ("upstream.tenants: [{\(tenant), proxy_access: {deny: [10.0.0.1]}}]", "upstream.tenants: [{\(tenant)}]", true),
        ("upstream.tenants: [{\(tenant), endpoints: [{match: a, token: required}]}]", "upstream.tenants: [{\(tenant)}]", true),
        ("fleet.key: [old]", "fleet.key: [new]", true),
        ("fleet.key: [old]", "fleet.key: [new, old]", false),
        ("fleet.key: [new, old]", "fleet.key: [new]", false),
    ]

    private func config(_ text: String) throws -> ServerConfig {
        let file = ConfigFile(name: "test.yaml", bytes: Array(text.utf8))
        return try ServerConfig.given(Invocation(command: .serverCheck), stored: [], file: file, environment: [:]).value
    }

    @Test func onlyWhatASettingLeavesOutCounts() throws {
        for row in Self.settings {
            let (old, new) = (try config(row.old), try config(row.new))
            #expect(OmittedGuards.phrases(from: old, to: new) { _ in false }.count == (row.omits ? 1 : 0), "\(row)")
            let written = String(row.old.prefix { $0 != ":" })
            #expect(OmittedGuards.phrases(from: old, to: new) { SettingValues.isKey($0, in: [written]) }.isEmpty, "\(row)")
        }
    }

    @Test(arguments: [
        ("a&token=required", "", "token"),
        ("a&token=required", "a&timeout=1s", "token"),
        ("a&token=required", "*&token=or_user", ""),
        ("a-*&token=required", "a-1&token=required", "token"),
        ("a-*&token=required", "a-1&access.allow=::/0 a-*&token=required", ""),
        ("*-w&token=required", "a-*&access.allow=10.0.0.1 *-w&token=required", "token"),
        ("*-w&token=required", "a-*&access.allow=10.0.0.1&token=required *-w&token=required", ""),
        ("*-w&token=required", "a-*&access.deny=10.0.0.1 *-w&token=required", ""),
        ("*-w&token=required", "a-b&access.allow=10.0.0.1 *-w&token=required", ""),
        ("a-w&access.allow=10.0.0.1 *-w&token=required", "a-w&access.allow=10.0.0.2 *-w&token=required", ""),
        ("a&token=required&access.allow=10.0.0.1", "a&token=required", "access.allow"),
        ("a&access.allow=10.0.0.1", "a&access.allow=10.0.0.2", ""),
        ("a&access.allow=0.0.0.0/0&access.allow=::/0", "", ""),
        ("a&access.deny=10.0.0.1", "a&token=required", "access.deny"),
        ("a&login.provider=p&login.groups=g", "a&login.provider=p&login.groups=h", ""),
        ("a&login.provider=p&login.groups=g", "", "login"),
        ("a&forward_auth.endpoint_id=b&forward_auth.path=/", "", "forward_auth"),
        ("a&timeout=1s", "", ""),
    ])
    func namesTheKeyThatAListOfRulesLeavesOut(old: String, new: String, key: String) throws {
        func rules(_ text: String) throws -> [EndpointRule] {
            try text.split(separator: " ").map { try EndpointRule(settingText: "match=\($0)") }
        }
        let phrases = try OmittedGuards.phrases(from: rules(old), to: rules(new))
        #expect(phrases.map { String($0.prefix { $0 != " " }) }.joined() == key)
    }

    @Test func bothSearchesForSharedKeysAgree() throws {
        let scopes = ["", ", audience: a", ", audience: b", ", issuer: i", ", issuer: j", ", audience: a, issuer: j"]
        let sections = ["x", "y", "y, extra_hmac_secret_keys: [x]"].flatMap { key in scopes.map { "{hmac_secret_key: \(key)\($0)}" } }
        for one in sections {
            for other in sections {
                let tenants = try config("upstream.tenants: [{id: a, auth: \(one)}, {id: b, proxy_auth: \(other)}]").upstream.tenants
                let isRefused = SharedTenantKey.brought(by: tenants[1], replacing: nil, among: tenants) != nil
                #expect(SharedTenantKey.all(in: tenants).count == (isRefused ? 1 : 0), "\(one) \(other)")
                #expect(SharedTenantKey.brought(by: tenants[1], replacing: tenants[1], among: tenants) == nil)
            }
        }
    }
}
