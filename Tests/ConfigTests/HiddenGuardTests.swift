// Guards that would guard nothing: behind an earlier entry, with a host as their pattern, beside an open listener, or from an empty value.

import Testing

@testable import PikoConfig
@testable import PikoServerSettings
@testable import PikoCLI

@Suite struct HiddenGuardTests {
    private static let tenant = "id: acme, public: true, auth: {hmac_secret_key: a key of at least thirty-two characters}"

    /// "!" in front of a pattern makes its entry a guard.
    private func list(_ patterns: String) -> String {
        let entries = patterns.split(separator: " ").map {
            $0.hasPrefix("!") ? "{match: '\($0.dropFirst())', access: {allow: [10.0.0.1]}}" : "{match: '\($0)', timeout: 1s}"
        }
        return "endpoints: [\(entries.joined(separator: ", "))]"
    }

    private func checked(_ text: String, _ flags: String = "") -> String {
        refusal(ServerConfig.self, "server check --config.expand-env \(flags)", text)
    }

    private func started(_ text: String, _ flags: String = "") throws -> ServerConfig {
        try load(ServerConfig.self, "server --config.expand-env \(flags)", text)
    }

    @Test(arguments: [
        ("* !admin", true), ("!admin *", true), ("ADMIN !admin", true), ("a* !*n", true), ("admin !acme/admin", true),
        ("acme/* !beta/admin", false), ("admins !admin", false), ("a* b*", false),
    ])
    func aListWithAnOverlapStartsButCannotChange(_ patterns: String, overlaps: Bool) throws {
        let config = try started(list(patterns))
        let rules = config.rules.endpoints
        #expect(config.tolerated.isEmpty)
        #expect((FirstMatchList(rules).overlap(after: []) != nil) == overlaps)
        #expect(FirstMatchList(rules).overlap(after: rules) == nil)
        #expect(FirstMatchList(rules).overlap(after: try started("rules: [{match: a, timeout: 1s}]").rules.endpoints) == nil)
    }

    @Test(arguments: [
        ("timeout: 1s", "max_body_bytes: 9", "max_body_bytes"), ("max_body_bytes: 10", "max_body_bytes: 9", "max_body_bytes"),
        ("max_body_bytes: 9", "max_body_bytes: 9", nil), ("timeout: 1s", "request_headers: {remove: [X-Role]}", "request_headers"),
        ("request_headers: {set: {x-role: a}}", "request_headers: {remove: [X-Role]}", nil),
    ])
    func aLiftedLimitIsAProblem(_ earlier: String, _ later: String, _ key: String?) throws {
        let entries = "[{match: a, \(earlier)}, {match: '*', \(later)}]"
        let found = try started("endpoints: \(entries)").guardProblems.map { String($0.prefix { $0 != "," }) }
        #expect(found == (key.map { ["endpoints.0: \"a\" lifts the \($0) of \"*\""] } ?? []))
        #expect(try started("rules: \(entries)").guardProblems.isEmpty)
    }

    @Test(arguments: [
        ("Admin.example.com", "acme/admin"), ("admin.example.com:443", "acme/admin"), ("admin.example.com/api", "acme/admin"),
        ("acme/admin.example.com", "acme/admin"), ("admin.*", "acme/admin"), ("a.pr.example.com", "acme/pr"), ("web.piko.test", "web"),
        ("*.piko.test", "*"), ("web.acme.test", "acme/web"), ("shop.test", "acme/shop"), ("same.test", nil), ("v1.2", nil),
    ])
    func aHostAsPatternNamesTheEndpoint(_ pattern: String, _ endpoint: String?) throws {
        let ofTenant = list(pattern.contains("/") ? "!a" : "!\(pattern)")
        let config = try started(
            """
            proxy:
              public_url: https://*.piko.test
              routes: [admin.example.com=acme/admin, "*.pr.example.com=acme/pr", same.test=acme/same.test]
            upstream: {tenants: [{\(Self.tenant), domains: [acme.test], routes: [shop.test=shop], \(ofTenant)}]}
            \(list("!\(pattern)"))
            """)
        let advice = config.guardProblems.map { String($0.split(separator: "use ").last ?? "") }
        let own = pattern.contains("/") ? nil : endpoint?.replacing("acme/", with: "")
        #expect(advice == [endpoint, own].compactMap { $0.map { "\"\($0)\"" } })
    }

    @Test func onlyANewHostIsRefused() throws {
        let routes = "proxy.routes: [shop.test=shop, \"*.eu.shop.test=eu-ingress._.eu.shop.test\"]\n"
        let stored = try started(routes + list("!shop.test"))
        #expect(throws: ConfigError.self) { try HostPatterns.check(stored, after: try started(routes)) }
        try HostPatterns.check(try started(routes + list("!shop.test !eu-ingress.eu.shop.test")), after: stored)
    }

    @Test func listenersOfOneEndpointShareTheirGuards() throws {
        let text = """
            listeners:
              - {endpoint_id: a, addr: 80, allow_ip: [10.0.0.1]}
              - {endpoint_id: a, addr: 80, basic_auth: "u:p"}
              - {endpoint_id: a, addr: 80, protocol: tcp}
              - {endpoint_id: b, addr: 80}
            """
        #expect(refusal(AgentConfig.self, "agent check --config.path file.yaml", text).contains("without the basic_auth of listener 1"))
        let loaded = try LoadedConfiguration<AgentConfig>(invocation("agent start --config.path file.yaml"), environment: [:]) {
            (_, _) throws(ConfigError) in Array(text.utf8)
        }
        #expect(loaded.value.listeners.map { $0.basicAuth.isEnabled && $0.rules.addresses == ["10.0.0.1"] } == [true, true, false])
        #expect(loaded.tolerated.count == 4)
    }

    // MARK: Empty values

    @Test func anEmptyFlagKeepsTheRulesOrClosesEverything() throws {
        #expect(checked(list("!admin"), "--endpoints=").contains("--endpoints: is empty"))
        #expect(checked("{}", "--endpoints=match=a&timeout=1s --endpoints=").contains("--endpoints: is empty"))
        #expect(try started(list("!admin"), "--endpoints=").rules.endpoints.map(\.match) == ["admin"])
        #expect(try started(list("!admin"), "--endpoints= --endpoints=match=a&timeout=1s").rules.endpoints.map(\.match) == ["a"])
        for config in [try started("{}", "--endpoints="), try started("endpoints: [$NONE]")] {
            #expect(config.rules.endpoints == [.closed] && config.tolerated.map(\.closesPort) == [true])
            #expect(try ServerConfig(flattened: config.flattened).rules == config.rules)
        }
        #expect(try started("upstream: {tenants: [{\(Self.tenant), endpoints: [$NONE]}]}").upstream.tenants[0].endpoints == [.closed])
        #expect(try started("endpoints: []").tolerated.isEmpty)
    }

    @Test func otherEmptyValuesDropNoGuard() throws {
        for flags in [
            "--proxy.access.deny=10.0.0.1 --proxy.access.deny=", "--server.revoked-tokens-file=", "--upstream.tenants-dir=",
            "--proxy.access-log.request-headers.block-list=", "--proxy.auth.hmac-secret-key=a --proxy.auth.hmac-secret-key=",
        ] { #expect(checked("{}", flags).contains("is empty"), "\(flags)") }
        #expect(checked("server: {revoked_tokens_file: \"$NONE\"}").contains("is empty"))
        #expect(try started("server: {revoked_tokens_file: /a}", "--server.revoked-tokens-file=").server.revokedTokensFile == "/a")
        #expect(try started("{}", "--upstream.tenants-dir=").upstream.auth.isEnabled)
        #expect(refusal(FleetToolConfig.self, "fleet apply a.yaml --label=a=b --label=").contains("is empty"))
    }

    /// A new list must be marked as a guard, or be named here.
    @Test func everyOtherListAllowsNoMoreWhenEmpty() {
        let harmless: Set<Substring> = [
            "routes", "urls", "scopes", "keys", "key_files", "join", "extra_hmac_secret_keys", "extra_hmac_secret_key_files", "label",
            "allow", "allow_addrs", "names", "domains", "hosts", "ports", "certs", "subsystems", "ignore",
        ]
        func open<Root>(_ schema: Schema<Root>) -> [String] {
            (schema.settings + schema.lists.flatMap { $0.settings(0) }).filter { $0.form == .list && !$0.isGuard && !$0.isRestriction }
                .map(\.path).filter { $0.contains("access.") || !harmless.contains($0.split(separator: ".").last ?? "") }
        }
        #expect(open(ServerConfig.schema) + open(AgentConfig.schema) + open(ForwardConfig.schema) == [])
    }

    // MARK: Values of header rules

    @Test func noOutputShowsAHeadersValue() throws {
        let rule = "endpoints: [{match: a, request_headers: {set: {X-Key: hush}}, response_headers: {set: {X-B: hush}}}]"
        let printed = YAML.write(try started("\(rule)\nupstream: {tenants: [{\(Self.tenant), \(rule)}]}").yaml)
        #expect(printed.contains("X-Key: (hidden)") && !printed.contains("hush"))
        #expect(checked(YAML.write(try started(rule).yaml)).contains("write the value itself"))
        let refusals =
            ["{Host: hush}", "'X-Key: hush'", "['X-Key hush']", "{X-Key: \"hush\\n.\"}"].map {
                checked("endpoints: [{match: a, request_headers: {set: \($0)}}]")
            }
            + ["match=a&request_header.set=X:hush", "match=a&request_headers.set=X:a,hush", "request_headers.set=X:hush"].map {
                checked("{}", "--endpoints=\($0)")
            }
        for message in refusals { #expect(message.contains("endpoints") && !message.contains("hush"), "\(message)") }
    }
}
