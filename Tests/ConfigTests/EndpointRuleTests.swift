// Rules for endpoints and the login's settings: what is read, and what is refused.

import Testing

@testable import PikoConfig
@testable import PikoServerSettings

@Suite struct EndpointRuleTests {
    private static let login = """
        login:
          host: login.test
          keys: [a key of at least thirty-two characters]
          providers: [{id: work, issuer: "https://id.test", client_id: piko, client_secret: hush}]

        """

    private func problem(_ text: String) -> String { refusal(ServerConfig.self, "server check --config.path file.yaml", text) }

    @Test func theTextFormKeepsEverything() throws {
        let rule = """
            endpoints:
              - match: "a*"
                login: {provider: work, emails: [a+b@c.test], groups: ["x, y & 100%", "a=b"], public_paths: [/static/*]}
                forward_auth: {endpoint_id: acme/auth, path: "/check?a=b&c", copy_headers: [Remote-User]}
                response_headers: {set: {Cache-Control: "no-store, private"}}
            """
        let config = try load(ServerConfig.self, "server --config.path file.yaml", Self.login + rule)
        #expect(config.rules.endpoints[0].login.groups == ["x, y & 100%", "a=b"])
        #expect(config.rules.endpoints[0].responseHeaders.set == ["Cache-Control: no-store, private"])
        #expect(!config.rules.endpoints[0].settingText.contains(","))
        #expect(try ServerConfig(flattened: config.flattened) == config)
        #expect(!config.workerSettings.contains { $0.1 == "hush" })
    }

    @Test(arguments: [
        ("{match: a}", "has no rule"), ("{access: {allow: [10.0.0.1]}}", "match is missing"),
        ("{match: 'a|b', timeout: 1s}", "not a pattern"),
        ("{match: a, login: null}", "login is empty"), ("{match: a, login: {}}", "login is empty"),
        ("{match: a, logn: {provider: work}}", "unknown key \"logn\""), ("{match: a, login: {provider: work}}", "names nobody"),
        ("{match: a, login: {emails: [a@b.test]}}", "provider is missing"),
        ("{match: a, login: {provider: work, groups: []}}", "groups is empty"),
        ("{match: a, login: {provider: home, groups: [a]}}", "not in login.providers"),
        ("{match: a, login: {provider: work, emails: ['*@b.test']}}", "not an email address"),
        ("{match: a, login: {provider: work, groups: [a], public_paths: ['/a*']}}", "not a plain path"),
        ("{match: a, access: {allow: []}, timeout: 1s}", "allow is empty"), ("{match: a, access: {allow: [a]}}", "access.allow"),
        ("{match: a, forward_auth: {endpoint_id: b}}", "path is missing"), ("{match: a, token: optional}", "is not \"required\""),
        ("{match: a, max_body_bytes: 0}", "max_body_bytes"), ("{match: a, request_headers: {set: {Content_Length: 1}}}", "manages itself"),
        ("{match: a, request_headers: {set: {A: \"b\\r\\nC: d\"}}}", "one line"),
    ])
    func aMistakeOpensNothing(_ entry: String, _ expected: String) {
        let message = problem("\(Self.login)endpoints:\n  - \(entry)\n")
        #expect(message.contains(expected) && message.contains("file.yaml:"), "\(message)")
    }

    @Test func theLoginMustBeWhole() {
        #expect(problem("endpoints:\n").contains("a value is missing"))
        #expect(problem("login: {host: login.test}").contains("login.providers: is missing"))
        #expect(problem("endpoints: [{match: a, token: or_user}]").contains("nobody can log in"))
        #expect(problem(Self.login.replacing("https:", with: "http:")).contains("is not an https URL"))
        #expect(problem(Self.login.replacing("at least thirty-two", with: "few")).contains("shorter than 32"))
        #expect(problem("cluster: {join: [a.test]}\nendpoints: [{match: a, timeout: 1s}]").contains("need a cluster key"))
    }

    @Test func anAgentsEmptyRuleIsRefused() {
        #expect(refusal(AgentConfig.self, "agent http a 80 --allow-email=").contains("is empty"))
        #expect(refusal(AgentConfig.self, "agent http a 80 --verify-webhook github").contains("need each other"))
        for (keys, expected) in [
            ("allow_ip: ", "missing"), ("allow_domain: [$NONE]", "is empty"), ("allow_ip: [10.0.0.1], protocol: tcp", "only work"),
        ] {
            let file = "listeners: [{endpoint_id: a, addr: 80, \(keys)}]"
            #expect(
                refusal(AgentConfig.self, "agent start --config.path file.yaml --config.expand-env", file).contains(expected), "\(keys)")
        }
    }
}
