// Mistakes that earlier versions started with: an empty secret or access list where something else was meant, and items that can't be
// what their list is for. `check` and a reload refuse them; a start closes what they would leave open.
import PikoConfig
import Testing
@testable import PikoServerSettings

@Suite struct ToleratedErrorTests {
    private static let environment = [
        "EMPTY": "", "BLANK": "  ", "NULL": "null", "SET": "0123456789abcdef", "LIST": "10.0.0.0/8, 10.1.0.1",
    ]

    private func refusal(_ text: String) -> String {
        ConfigTests.refusal(ServerConfig.self, "server check --config.expand-env", text, environment: Self.environment)
    }

    private func start(_ text: String, _ flags: String = "") throws -> ServerConfig {
        try load(ServerConfig.self, "server --config.expand-env \(flags)", text, environment: Self.environment)
    }

    /// A file and the key whose value its variable leaves empty.
    @Test(arguments: [
        ("proxy: {auth: {hmac_secret_key: \"${MISSING}\"}}", "1:33", "proxy.auth.hmac_secret_key"),
        ("proxy:\n  auth:\n    hmac_secret_key: ${MISSING}\n", "3:22", "proxy.auth.hmac_secret_key"),
        ("proxy:\n  auth:\n    hmac_secret_key: ${MISSING}  # a note\n", "3:24", "proxy.auth.hmac_secret_key"),
        ("# a note\n${MISSING}\n", "3:1", "the file"),
        ("proxy:\n  auth:\n    hmac_secret_key:\n      $MISSING\n", "3:21", "proxy.auth.hmac_secret_key"),
        ("proxy:\n  auth:\n    hmac_secret_key: '${BLANK}'\n", "3:22", "proxy.auth.hmac_secret_key"),
        ("proxy:\n  auth:\n    hmac_secret_key: ${NULL}\n", "3:22", "proxy.auth.hmac_secret_key"),
        ("upstream:\n  auth: ${MISSING}\n", "2:9", "upstream.auth"), ("admin:\n  auth: {$MISSING}\n", "2:9", "admin.auth"),
        ("proxy:\n  access:\n    allow: [${MISSING}]\n", "3:12", "proxy.access.allow"),
        ("proxy:\n  access:\n    deny: ${EMPTY}\n", "3:11", "proxy.access.deny"),
        ("trusted_proxies: $MISSING\n", "1:18", "trusted_proxies"),
        ("cluster:\n  gossip:\n    secret_keys: [$MISSING]\n", "3:18", "cluster.gossip.secret_keys"),
        ("cluster:\n  gossip:\n    secret_key_files: $MISSING\n", "3:23", "cluster.gossip.secret_key_files"),
        ("upstream:\n  tenants: $MISSING\n", "2:12", "upstream.tenants"),
    ])
    func refusesWhatAVariableLeavesEmpty(_ text: String, _ place: String, _ key: String) {
        let remedy =
            switch key {
            case "the file", "upstream.auth", "admin.auth": "remove the key"
            case _ where key.hasPrefix("proxy.auth."): "write \"\""
            default: "write []"
            }
        let message = "is empty, because its environment variable is not set or empty; set it, or \(remedy) if that is what you mean"
        #expect(refusal(text) == "config: file.yaml:\(place): \(key): \(message)")
    }

    @Test(arguments: [
        "proxy:\n  auth: {hmac_secret_key: \"\", issuer: ''}\n", "proxy:\n  auth:\n    hmac_secret_key:  # ${MISSING}\n",
        "proxy:\n  auth:\n", "proxy:\n  auth:\n    hmac_secret_key: ${MISSING:}\n", "# ${MISSING}\n",
        "proxy:\n  timeout: ${MISSING}\n  auth: {hmac_secret_key: $SET}\n", "proxy:\n  access: {deny: []}\n  advertise_addr: ${MISSING}\n",
        "proxy:\n  access: {allow: [$LIST]}\n", "trusted_proxies: [none, ${MISSING}]\n",
        "proxy:\n  auth: {hmac_secret_key: '', jwks: {endpoint: ''}}\n",
    ])
    func takesWhatIsMeant(_ text: String) {
        #expect(refusal(text) == "accepted")
    }

    @Test(arguments: [
        "proxy.auth.hmac-secret-key", "upstream.auth.rsa-public-key-file", "admin.auth.jwks.endpoint", "proxy.access.allow",
        "trusted-proxies",
        "cluster.gossip.secret-keys", "admin.tls.client-cas",
    ])
    func refusesAnEmptyFlag(_ flag: String) {
        let message = "config: --\(flag): is empty; leave the flag out if that is what you mean"
        #expect(ConfigTests.refusal(ServerConfig.self, "server check --\(flag)=") == message)
        #expect(ConfigTests.refusal(ServerConfig.self, "server check --\(flag)= ", "proxy: {}\n") == message)
    }

    /// A running server reads it again, and goes on with what it has.
    @Test func aReloadRefusesToo() throws {
        let invocation = try invocation("server --proxy.auth.hmac-secret-key=")
        #expect(throws: ConfigError.self) { try ServerConfig(invocation.strictly, file: nil, environment: [:]) }
        #expect(try ServerConfig(invocation, file: nil, environment: [:]).tolerated.map(\.key) == ["proxy.auth.hmac_secret_key"])
    }

    @Test func aFlagTakesThePlaceOfTheFile() throws {
        let config = try start("proxy:\n  auth:\n    hmac_secret_key: ${MISSING}\n", "--proxy.auth.hmac-secret-key=abc")
        #expect(config.proxy.auth.hmacSecretKey == "abc")
        #expect(config.tolerated.isEmpty)
    }

    @Test func aStartClosesThePort() throws {
        let config = try start("proxy: {auth: {hmac_secret_key: \"${MISSING}\"}}")
        #expect(config.proxy.auth.isEnabled && config.proxy.auth.hmacSecretKey.utf8.count > 32)
        #expect(!config.upstream.auth.isEnabled && !config.admin.auth.isEnabled)
        #expect(config.tolerated.map(\.key) == ["proxy.auth.hmac_secret_key"])
        #expect(try start("proxy: {auth: {hmac_secret_key: \"${MISSING}\"}}").proxy.auth != config.proxy.auth)
        #expect(try start("proxy: {auth: {hmac_secret_key: \"${BLANK}\"}}").proxy.auth.hmacSecretKey.utf8.count > 32)
        #expect(try start("proxy: {access: {allow: ['$MISSING']}}").proxy.auth.isEnabled)
        var words = try invocation("server")
        words.flags = [FlagValue(name: "proxy.auth.hmac-secret-key", value: " ")]
        #expect(try ServerConfig(words, file: nil, environment: [:]).proxy.auth.hmacSecretKey.utf8.count > 32)
        #expect(try start("admin: {access: {allow: [$MISSING]}}").admin.auth.isEnabled)
        #expect(try start("upstream: {access: {deny: [$MISSING]}}").upstream.auth.isEnabled)
    }

    /// One key of several is missing: those who have a token for the others are let in as before.
    @Test func otherKeysGoOn() throws {
        let config = try start("proxy:\n  auth: {hmac_secret_key: \"${MISSING}\", rsa_public_key_file: key.pem}\n")
        #expect(config.proxy.auth.rsaPublicKeyFile == "key.pem")
        #expect(config.proxy.auth.hmacSecretKey == "")
    }

    @Test(arguments: ["audience", "issuer", "require_endpoints"])
    func anEmptyCheckOfTokensClosesItsPort(key: String) throws {
        let config = try start("proxy:\n  auth:\n    rsa_public_key_file: key.pem\n    \(key): ${MISSING}\n")
        #expect(config.proxy.auth.isClosed && !config.upstream.auth.isEnabled)
        #expect(config.tolerated.map(\.closesPort) == [true])
        #expect(try start("proxy:\n  auth:\n    rsa_public_key_file: key.pem\n    \(key): ${MISSING:}\n").tolerated.isEmpty)
    }

    /// The log must not say that a port is closed that is open.
    @Test func knowsWhatIsClosed() throws {
        #expect(try start("proxy: {auth: {hmac_secret_key: \"${MISSING}\"}}").tolerated[0].closesPort)
        let plain = try start("admin: {tls: {cert: \"${MISSING}\", key: \"${MISSING}\", client_cas: \"${MISSING}\"}}")
        #expect(!plain.admin.auth.isEnabled && plain.tolerated.map(\.closesPort) == [false])
        let whole = try start("${MISSING}\n")
        #expect(whole.proxy.auth.isEnabled && whole.upstream.auth.isEnabled && whole.admin.auth.isEnabled && whole.tolerated[0].closesPort)
        let flag = try start("proxy:\n  auth: ${MISSING}\n", "--proxy.auth.hmac-secret-key=abc")
        #expect(flag.proxy.auth.hmacSecretKey == "abc")
    }

    /// What check prints is no configuration to be used as it is.
    @Test func aHiddenSecretIsNone() throws {
        let text = "proxy: {auth: {hmac_secret_key: (hidden)}}"
        #expect(refusal(text).contains("proxy.auth.hmac_secret_key: is (hidden), which check prints in place of a secret"))
        #expect(try start(text).proxy.auth.hmacSecretKey.utf8.count > 32)
    }

    /// Nodes of version 0.1.0 take a mark and blanks for a part of the key.
    @Test func keysOfTheClusterFitHoweverTheyWereSaved() throws {
        func keys(_ key: String) throws -> [[UInt8]] {
            var config = ServerConfig()
            config.cluster.gossip.secretKeys = [key]
            return config.cluster.gossip.keyBytes
        }
        let plain = "0123456789abcdef"
        for saved in [plain, "\u{FEFF}\(plain)", " \(plain)"] {
            #expect(try keys(saved).first == Array(saved.utf8))
            for other in [plain, "\u{FEFF}\(plain)"] { #expect(try keys(saved).contains(Array(other.utf8))) }
        }
        #expect(try keys("123456789012345 ").count == 2)
    }

    @Test func aStartClosesTenantsAndTheCluster() throws {
        let tenant =
            "upstream:\n  tenants:\n    - id: acme\n      auth: {hmac_secret_key: a}\n      proxy_auth: {hmac_secret_key: \"$MISSING\"}\n"
        let config = try start(tenant)
        #expect(config.upstream.tenants[0].auth.hmacSecretKey == "a")
        #expect(config.upstream.tenants[0].proxyAuth.isEnabled)
        let cluster = try start("cluster: {join: [a], gossip: {secret_keys: [$MISSING]}}").cluster
        #expect(cluster.gossip.secretKeys.count == 1 && !cluster.abortsIfJoinFails)
        #expect(try start("trusted_proxies: $MISSING\n").trustedProxies.texts == ["none"])
    }

    /// What is lost may be most of a secret.
    @Test func refusesAVariableThatIsCutByAComment() throws {
        func load(_ text: String, _ words: String) throws -> String {
            try ConfigTests.load(ServerConfig.self, words, text, environment: ["KEY": "abc #def"]).proxy.auth.hmacSecretKey
        }
        let message = """
            file.yaml:3:22: proxy.auth.hmac_secret_key: its environment variable holds " #", which begins a comment; \
            write the variable in double quotes
            """
        let plain = "proxy:\n  auth:\n    hmac_secret_key: $KEY\n"
        #expect(throws: ConfigError(message)) { try load(plain, "server check --config.expand-env") }
        #expect(try load(plain, "server --config.expand-env") == "abc")
        #expect(try load("proxy: {auth: {hmac_secret_key: \"$KEY\"}}\n", "server check --config.expand-env") == "abc #def")
    }

    /// One item with several names: a start takes the names.
    @Test(arguments: ["Cookie X-Api-Key", "Cookie; X-Api-Key", "Cookie, X-Api-Key", "Cookie: X-Api-Key"])
    func itemsAreNames(_ item: String) throws {
        let text = "proxy: {access_log: {request_headers: {block_list: ['\(item)']}}}"
        let message = """
            config: file.yaml:1:53: proxy.access_log.request_headers.block_list: "\(item)" is not a header's name (for example X-Api-Key); \
            write one name for each item
            """
        #expect(refusal(text) == message)
        #expect(try start(text).proxy.accessLog.requestHeaders.blockList == ["Cookie", "X-Api-Key"])
    }

    @Test func blanksAreNoPartOfAnItem() throws {
        let text =
            "proxy: {access_log: {request_headers: {block_list: [' Cookie', \"X-Api-Key\\t\"]}}, tls: {cert: a, key: b, certs: ['c : d']}}"
        let config = try start(text)
        #expect(config.proxy.accessLog.requestHeaders.blockList == ["Cookie", "X-Api-Key"])
        #expect(config.proxy.tls.pairs[1] == ("c", "d"))
        var words = try invocation("server")
        words.flags = [
            FlagValue(name: "proxy.access.allow", value: "10.0.0.0/8, ::1 "), FlagValue(name: "cluster.join", value: " a ,b"),
            FlagValue(name: "cluster.gossip.secret-keys", value: "0123456789abcdef, fedcba9876543210"),
        ]
        let flags = try ServerConfig(words, file: nil, environment: [:])
        #expect(flags.proxy.entrance.allow == ["10.0.0.0/8", "::1"])
        #expect(flags.cluster.join == ["a", "b"])
        #expect(flags.cluster.gossip.keyBytes.contains(Array("fedcba9876543210".utf8)))
    }
}
