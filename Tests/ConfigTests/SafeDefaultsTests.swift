// Settings that look like a guard, and must not open anything.

import Testing

@testable import PikoConfig
@testable import PikoServerSettings

@Suite struct SafeDefaultsTests {
    private static let tenant = "id: a, auth: {hmac_secret_key: k}"

    @Test(arguments: [
        ("proxy: {access: {allow: []}}", "proxy.access.allow"),
        ("upstream.access.allow:", "upstream.access.allow"),
        ("admin: {access: {allow: null}}", "admin.access.allow"),
        ("proxy.ports: [{bind_addr: ':1', endpoint_id: a, access: {allow: []}}]", "proxy.ports.0.access.allow"),
        ("upstream.tenants: [{\(tenant), public: true, access: {allow: []}}]", "upstream.tenants.0.access.allow"),
        ("upstream.tenants: [{\(tenant), proxy_access: {allow: []}}]", "upstream.tenants.0.proxy_access.allow"),
    ])
    func anEmptyAllowListIsAMistakeUnlessItIsStored(text: String, key: String) throws {
        #expect(refusal(ServerConfig.self, "server check", text).contains("\(key): is empty"))
        #expect(try load(ServerConfig.self, "server", text).tolerated.first?.closesPort == true)
        let stored = [ConfigFile(name: "shared.yaml", bytes: Array(text.utf8))]
        let given = try ServerConfig.given(invocation("server check"), stored: stored, file: nil, environment: [:])
        #expect(given.paths.contains(key))
    }

    @Test func checkWritesNoEmptyAllowList() throws {
        let server = try load(ServerConfig.self, "server check", "upstream.tenants: [{\(Self.tenant), public: true}]")
        let agent = try load(AgentConfig.self, "agent check", "listeners: [{endpoint_id: a, addr: 1}]")
        for node in [server.yaml, agent.yaml] { #expect(EmptyAllowLists.mistakes(in: node, fileName: "").isEmpty) }
    }

    @Test(arguments: ["allow_ip", "allow_email", "allow_domain"])
    func aStartClosesOnlyTheListenerWithAnEmptyList(key: String) throws {
        let text = """
            listeners:
              - {endpoint_id: a, addr: 1, protocol: tcp, \(key): []}
              - {endpoint_id: b, addr: 1, \(key): []}
              - {endpoint_id: c, addr: 1}
            """
        let listeners = try load(AgentConfig.self, "agent start", text).listeners
        #expect(listeners.map(\.endpointID) == ["b", "c"])
        #expect(listeners.map(\.rules.addresses) == [EmptyAllowLists.nobody, []])
    }

    /// A pattern with "!" has a guard.
    @Test(arguments: [
        ("a *!", "a", "a *"), ("a *!", "b", "*"), ("a! *!", "a", "a"), ("a b!", "a", "a"),
        ("a-* *-admin!", "a-admin", "a-* *-admin"), ("a-* *-admin!", "a-web", "a-*"), ("a-1 a-*! *!", "a-1", "a-1 a-*"),
        ("acme/a *!", "acme/a", "acme/a *"), ("*-admin! a-*", "a-web", "a-*"),
    ])
    func anEntryWithoutAGuardGetsTheNextOne(list: String, endpoint: String, applied: String) throws {
        let rules = try list.split(separator: " ").map { word in
            try EndpointRule(settingText: word.hasSuffix("!") ? "match=\(word.dropLast())&token=required" : "match=\(word)&timeout=1s")
        }
        let entries = RuleList.entries(of: rules.map { PlainRule($0, isOperators: true) }, for: [endpoint])
        #expect(entries.map(\.config.match).joined(separator: " ") == applied)
    }

    /// One tenant's file must not stop the reload of the whole server.
    @Test func aReloadRefusesSuchAnEntryOnlyInTheMainFile() throws {
        var tenant = TenantConfig()
        tenant.id = "acme"
        tenant.endpoints = try ["match=a&timeout=1s", "match=*&token=required"].map { try EndpointRule(settingText: $0) }
        var config = ServerConfig()
        config.upstream.tenants = [tenant]
        #expect(throws: ConfigError.self) { try FirstMatchList.check(config, after: ServerConfig()) }
        try FirstMatchList.check(config, after: config)
        config.upstream.tenants = [tenant.inFile]
        try FirstMatchList.check(config, after: ServerConfig())
    }

    @Test(arguments: [
        ("token=or_user", true), ("token=or_user access.deny=10.0.0.1", true), ("", false), ("timeout=1s", false),
        ("access.deny=10.0.0.1", false), ("token=required", false), ("token=or_user token=required", false),
    ])
    func aLoginCountsAsATokenOnlyOnRequest(list: String, counts: Bool) throws {
        let rules = try list.split(separator: " ").map { try EndpointRule(settingText: "match=a&\($0)") }
        let own = RuleDemands(rules.map { PlainRule($0, isOperators: true) })
        #expect(own.acceptsUsers(among: ["p"]) == counts)
        #expect(!own.acceptsUsers(among: []))
        // These lists may only restrict an endpoint.
        for source in [GuardList.Source.shared, .concurrent] {
            let restricting = RuleDemands(rules.map { PlainRule($0, isOperators: true, source: source) })
            #expect(!restricting.acceptsUsers(among: ["p"]))
        }
    }

    @Test(arguments: [("", false), (", tenants: public", false), (", tenants: all", true)])
    func anSNIPortReachesAPrivateTenantOnlyOnRequest(keys: String, reaches: Bool) throws {
        let text = "proxy.ports: [{bind_addr: ':1', route: sni\(keys)}, {bind_addr: ':2', route: agents}]"
        let ports = try load(ServerConfig.self, "server check", text).proxy.ports
        var tenant = TenantConfig()
        #expect(ports.map { $0.admits(TenantAccess(tenant)) } == [reaches, true])
        tenant.isPublic = true
        #expect(ports[0].admits(TenantAccess(tenant)))
    }
}
