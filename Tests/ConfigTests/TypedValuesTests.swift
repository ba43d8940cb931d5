// Values as people type them: days in durations, and `~/` in paths.

import Testing

@testable import PikoConfig
@testable import PikoCLI

@Suite struct TypedValuesTests {
    private static let environment = ["HOME": "/users/ann/"]

    @Test(arguments: [("90d", 7_776_000), ("1d12h", 129_600), ("1.5d", 129_600), (" 2 d 30 m", 174_600), ("0d", 0), ("36h", 129_600)])
    func daysHave24Hours(text: String, seconds: Int) throws {
        let duration = try Duration(settingText: text)
        #expect(duration == .seconds(seconds))
        #expect(!duration.settingText.contains("d"), "released workers read this text")
    }

    @Test(arguments: ["d", "1dd", "1d2d", "1h1d", "1d5", "1d-1h", "-1d", "1D", "106752d", "99999999999999999999d"])
    func otherDaysAreRefused(text: String) {
        #expect(throws: SettingError.self) { try Duration(settingText: text) }
    }

    private func invocation(_ line: String) throws -> Invocation {
        let outcome = try CommandLineParser(Commands.piko).parse(
            line.split(separator: " ").map(String.init), home: HomeFolder(Self.environment))
        guard case .run(let invocation) = outcome else { throw ConfigError("shows help") }
        return invocation
    }

    @Test(arguments: [
        ("server --config.path=~/a", "/users/ann/a"), ("server --server.state-dir=~/a", "/users/ann/a"),
        ("server --server.control-socket=~/a", "/users/ann/a"),
        ("server --proxy.tls.certs=~/a:~/b,c:~/d", "/users/ann/a:/users/ann/b,c:/users/ann/d"),
        ("server upgrade --binary=~/a", "/users/ann/a"), ("token create --key-file=~/a,~/b", "/users/ann/a,~/b"),
        ("server --config.path=~bob/a", "~bob/a"), ("server --config.path=./~/a", "./~/a"),
        ("server --proxy.auth.hmac-secret-key=~/a", "~/a"), ("agent http e 1 --health.path=~/a", "~/a"),
    ])
    func flagsWithPaths(line: String, value: String) throws {
        #expect(try invocation(line).flags.last?.value == value)
    }

    @Test func socketsInArguments() throws {
        #expect(try invocation("agent http unix:~/a").arguments == ["unix:/users/ann/a"])
    }

    @Test func pathsInFiles() throws {
        let text =
            "connect: {token_file: ~/t}\nlisteners:\n- {endpoint_id: e, addr: 'unix:~/s', basic_auth_file: ~/p, basic_auth: '~/a:b'}\n"
        let file = ConfigFile(name: "f", bytes: Array(text.utf8))
        let config = try AgentConfig(invocation("agent start"), file: file, environment: Self.environment)
        #expect(config.connect.token.file == "/users/ann/t" && config.listeners[0].address.settingText == "unix:/users/ann/s")
        #expect(config.listeners[0].basicAuth.file == "/users/ann/p" && config.listeners[0].basicAuth.credentials == "~/a:b")
    }

    @Test(arguments: [[:], ["HOME": ""], ["HOME": "relative"]])
    func withoutAHomeFolder(environment: [String: String]) {
        #expect(HomeFolder(environment).expanding("~/a", name: "", placeholder: "FILE") == "~/a")
    }
}
