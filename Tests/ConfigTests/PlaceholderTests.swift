// A variable's placeholder never becomes a secret.

import Testing

@testable import PikoConfig
@testable import PikoServerSettings

@Suite struct PlaceholderTests {
    private static let expand = "--config.expand-env"
    static let placeholders: [(String, String)] = [
        ("${X}", ""), ("${X:default}", ""), ("${X:?required}", expand), ("${X:-}", expand), ("${X:-word}", expand),
    ]

    private func server(key: String) -> String { "upstream: {auth: {hmac_secret_key: '\(key)'}}" }

    @Test(arguments: placeholders)
    func checkRefusesItAndAStartClosesThePort(key: String, flag: String) throws {
        #expect(refusal(ServerConfig.self, "server check \(flag)", server(key: key)).contains(flag.isEmpty ? Self.expand : "${X:default}"))
        #expect(try load(ServerConfig.self, "server \(flag)", server(key: key)).tolerated.map(\.closesPort) == [true])
    }

    @Test(arguments: placeholders)
    func aStoredCopyStaysClosed(key: String, flag: String) throws {
        let file = ConfigFile(name: "file.yaml", bytes: Array(server(key: key).utf8))
        let stored = try ServerConfig.given(invocation("server \(flag)"), stored: [], file: file, environment: [:]).value
        let config = try load(ServerConfig.self, "server", server(key: stored.upstream.auth.hmacSecretKey))
        #expect(config.tolerated.map(\.closesPort) == [true])
    }

    @Test(arguments: placeholders)
    func anAgentStartsWithPasswordsThatNobodyKnows(key: String, flag: String) throws {
        let text = "inspect: {password: '\(key)'}\nlisteners: [{endpoint_id: e, addr: 1, basic_auth: 'admin:\(key)'}]"
        let one = try load(AgentConfig.self, "agent start \(flag)", text)
        let other = try load(AgentConfig.self, "agent start \(flag)", text)
        #expect(one.inspect.password != other.inspect.password)
        #expect(one.listeners[0].basicAuth != other.listeners[0].basicAuth)
    }

    @Test func otherSecretsStay() throws {
        let text = "upstream: {auth: {hmac_secret_key: '$A', extra_hmac_secret_keys: ['${B:-}', old]}}"
        let auth = try load(ServerConfig.self, "server \(Self.expand)", text, environment: ["A": "a-b"]).upstream.auth
        #expect(auth.hmacSecretKey == "a-b")
        #expect(auth.extraSecrets.contains("old") && !auth.extraSecrets.contains("-"))
    }

    @Test(arguments: [
        "log: {level: ${X:-info}}", "log: {subsystems: ['${X:-a}']}", "proxy:\n  auth:\n    hmac_secret_key: ${X:-}\n",
        "proxy:\n  auth:\n    hmac_secret_key: |\n      ${X:?required}\n",
        "endpoints: [{match: a, request_headers: {set: {X-Key: '${X:-a}'}}}]",
    ])
    func aShellDefaultIsExplainedAnywhere(text: String) {
        #expect(refusal(ServerConfig.self, "server check \(Self.expand)", text).contains("${X:default}"))
    }

    @Test(arguments: [
        ("${X:}", expand, ""), ("${X:-1}", expand, "-1"), ("${SET:?required}", expand, "-set"), ("pa$word", "", "pa$word"),
        ("a${b}", "", "a${b}"),
    ])
    func intendedValuesPass(key: String, flag: String, secret: String) throws {
        let config = try load(ServerConfig.self, "server check \(flag)", server(key: key) + " # ${X:-a}", environment: ["SET": "-set"])
        #expect(config.upstream.auth.hmacSecretKey == secret)
    }
}
