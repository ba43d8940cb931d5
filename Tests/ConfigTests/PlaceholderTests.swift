// A variable's placeholder never becomes a secret.

import Testing

@testable import PikoConfig
@testable import PikoServerSettings

@Suite struct PlaceholderTests {
    private static let expand = "--config.expand-env"
    static let placeholders: [(String, String)] = [
        ("${X}", ""), ("${X:default}", ""), ("${X:?required}", expand), ("${X:-}", expand), ("${X:-word}", expand),
        ("$PIKO_KEY2", ""),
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

    @Test(arguments: ["${X}", "${X:-word}", "$PIKO_KEY", "$(PIKO_KEY)"])
    func aFlagIsTreatedLikeAFile(key: String) throws {
        let flag = "--upstream.auth.hmac-secret-key \(key)"
        #expect(refusal(ServerConfig.self, "server check \(flag)", "").contains("no shell has expanded"))
        #expect(try load(ServerConfig.self, "server \(flag)", "").tolerated.map(\.closesPort) == [true])
        let stored = try ServerConfig.given(invocation("server \(flag)"), stored: [], file: nil, environment: [:]).value
        #expect(stored.upstream.auth.hmacSecretKey == key)

        let share = try invocation("agent http e 1 --basic-auth admin:\(key)")
        let guarded = try AgentConfig(share, file: nil, environment: [:]).listeners[0].basicAuth
        #expect(guarded.isEnabled && !guarded.credentials.contains(key))
        #expect(throws: ConfigError.self) { try AgentConfig(share.strictly, file: nil, environment: [:]) }
    }

    @Test(arguments: ["k$Tr0ng9fjq2", "'k${UNSET}'", "|-\n      k$Tr0ng"])
    func aKeyThatIsCutShortClosesItsPort(key: String) throws {
        let text = "upstream:\n  auth:\n    hmac_secret_key: \(key)\n"
        let message = refusal(ServerConfig.self, "server check \(Self.expand)", text)
        #expect(message.contains("$$") && !message.contains("Tr0ng"))
        let config = try load(ServerConfig.self, "server \(Self.expand)", text)
        #expect(config.upstream.auth.isClosed)
        #expect(config.tolerated.map(\.closesPort) == [true])
    }

    @Test(arguments: [(31, false), (32, true)])
    func aShortenedKeyStaysOnlyIfItIsLongEnough(length: Int, stays: Bool) throws {
        let key = String(repeating: "k", count: length)
        let text = """
            upstream.auth: {hmac_secret_key: '\(key)$REST'}
            admin.auth: {hmac_secret_key: a, extra_hmac_secret_keys: ['\(key)$REST']}
            """
        let config = try load(ServerConfig.self, "server \(Self.expand)", text)
        #expect((config.upstream.auth.hmacSecretKey == key) == stays)
        #expect(config.admin.auth.extraSecrets.contains(key) == stays)
    }

    @Test func anEscapedDollarHidesNoUnsetVariable() {
        #expect(refusal(ServerConfig.self, "server check \(Self.expand)", server(key: "a$$b$Tr0ng")).contains("has lost a part"))
    }

    @Test func aNegativeDefaultIsExplainedOnlyWhereItIsInvalid() throws {
        let command = "agent check \(Self.expand)"
        for address in ["${PORT:-3000}", "localhost:${PORT:-3000}"] {
            #expect(refusal(AgentConfig.self, command, "listeners: [{endpoint_id: e, addr: '\(address)'}]").contains("${X:default}"))
        }
        let text = "listeners: [{endpoint_id: e$UNSET, addr: 1, http_client: {max_idle_conns: ${N:-1}}}]"
        #expect(try load(AgentConfig.self, command, text).listeners[0].httpClient.idleConnectionsMax == .fixed(-1))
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
        ("a${b}", "", "a${b}"), ("key${X:}", expand, "key"), ("k$$Tr0ng", expand, "k$Tr0ng"), ("$Tr0ng", "", "$Tr0ng"),
        ("$2y$10$N9QO8ULOICKGX2ZMRZOMYE", "", "$2y$10$N9QO8ULOICKGX2ZMRZOMYE"), ("$2y$10$9qo8", expand, "$2y$10$9qo8"),
        ("$$ECRET1", expand, "$ECRET1"),
    ])
    func intendedValuesPass(key: String, flag: String, secret: String) throws {
        let config = try load(ServerConfig.self, "server check \(flag)", server(key: key) + " # ${X:-a}", environment: ["SET": "-set"])
        #expect(config.upstream.auth.hmacSecretKey == secret)
    }
}
