// What `--domain` sets, what overrides it, and that no override opens the server by accident.

import PikoConfig
import Testing
@testable import PikoServerSettings
@testable import PikoCLI

@Suite struct DomainDefaultsTests {
    private func invocation(_ flags: String) throws -> Invocation {
        let words = "server --domain p.test --proxy.tls.cert c --proxy.tls.key k \(flags)".split(separator: " ").map(String.init)
        guard case .run(let invocation) = try CommandLineParser(Commands.piko).parse(words) else { throw ConfigError("help") }
        return invocation
    }

    private func load(_ flags: String = "", file: String = "") throws -> ServerConfig {
        try ServerConfig(try invocation(flags), file: ConfigFile(name: "f", bytes: Array(file.utf8)), environment: ["HOME": "/users/a"])
    }

    @Test func defaults() throws {
        let config = try load()
        #expect(config.sharesPort && config.proxy.bindAddress.port == 443 && config.proxy.ports.map(\.route) == [.redirect])
        #expect(config.openPorts.isEmpty && config.cluster.gossip.bindAddress.host == "127.0.0.1")
        #expect(config.upstream.auth.hmacSecretKeyFile == "/users/a/.local/state/piko/agents.key")
        #expect(config.proxy.nodeTLS.serverName == "forward.p.test")
        #expect(InviteTerms(text: InviteTerms(config, folder: "/").text).url == "https://p.test")
        #expect(try ServerConfig(flattened: config.flattened) == config)
    }

    @Test func settingsWinEvenIfTheyEqualTheUsualDefault() throws {
        let config = try load("--proxy.refuse-http-to-tcp=false", file: "proxy: {bind_addr: ':8000'}")
        #expect(config.sharesPort && config.proxy.publicURL == "https://*.p.test:8000")
        #expect(config.proxy.ports.isEmpty && !config.proxy.visitors.refusesOtherKinds)
        #expect(try load(file: "proxy: {ports: []}").proxy.ports.isEmpty)
        #expect(try load("--upstream.bind-addr :8001").upstream.tls.isEnabled)
    }

    @Test(arguments: ["--upstream.auth.hmac-secret-key-file=", "--upstream.auth.hmac-secret-key="])
    func agentsAlwaysNeedAToken(flag: String) throws { #expect(try load(flag).upstream.auth.isEnabled) }

    @Test(arguments: [
        "--proxy.auth.hmac-secret-key-file k", "--proxy.auth.hmac-secret-key=", "--proxy.access.allow=", "--proxy.public-http=false",
    ])
    func aGuardForVisitorsClosesHTTPAndPassThrough(flag: String) throws {
        let proxy = try load(flag).proxy
        #expect(proxy.auth.isEnabled && !proxy.visitors.isHTTPPublic && proxy.passthrough == .off)
        #expect(try load(flag + " --upstream.tenants-dir t").proxy.passthrough == .off)
    }

    @Test(arguments: ["proxy: {auth: {issuer: a}}", "proxy:\n  auth:\n"])
    func anyAuthSectionClosesHTTP(file: String) throws { #expect(try !load(file: file).proxy.visitors.isHTTPPublic) }

    @Test func tenantsFromFilesKeepTheDefaultOfPassThrough() throws {
        #expect(try load("--upstream.tenants-dir t").proxy.passthrough == .on)
        #expect(try load("--upstream.tenants-dir t --proxy.tls.passthrough=false").proxy.passthrough == .off)
    }

    @Test func forwardHasACertificateAndAnAddress() throws {
        #expect(try load("--acme.accept-terms --acme.names a.test").acme.names == ["a.test", "forward.p.test"])
        #expect(InviteTerms(try load(), folder: "/").unusualForwardURL == nil)
        #expect(InviteTerms(try load("--upstream.bind-addr :8001"), folder: "/").unusualForwardURL == "https://forward.p.test")
    }

    @Test func anEmptyDomainOpensNothing() throws {
        let empty = Invocation(command: .serverRun, flags: [FlagValue(name: "domain", value: "")])
        let config = try ServerConfig(empty, file: nil, environment: [:])
        #expect(config.upstream.auth.isClosed && config.proxy.auth.isClosed && config.admin.auth.isClosed && config.openPorts.isEmpty)
        #expect(!config.cluster.gossip.keyBytes.isEmpty && config.trustedProxies.texts == ["none"])
    }

    @Test func noProxyIsTrustedUnlessListed() throws {
        #expect(try load().trustedProxies.texts == ["none"])
        #expect(try load(file: "trusted_proxies: []").trustedProxies.texts == ["none"])
        #expect(try load("--trusted-proxies 10.0.0.0/8").trustedProxies.blocks == ["10.0.0.0/8"])
    }

    @Test func portZeroIsAMistake() throws {
        #expect(throws: ConfigError.self) { try load("--proxy.bind-addr :0") }
        // Version 0.3.0 started with these.
        #expect(try load("--proxy.bind-addr :0 --proxy.public-url https://*.p.test").tolerated.first?.key == "proxy.bind_addr")
        #expect(try load("--upstream.bind-addr :0").tolerated.map(\.key) == ["upstream.bind_addr"])
    }

    @Test func gossipOnTheNetworkNeedsAKey() {
        #expect(throws: ConfigError.self) { try load("--cluster.gossip.bind-addr :8003") }
    }

    @Test func setupWritesWhatTheFlagsSay() throws {
        let flags = "--server.workers 3 --proxy.access.deny 10.0.0.0/8,::1 --proxy.trace.disable --proxy.error-page \"\\<#"
        let text = SetupFile.text(try invocation(flags), folder: "/w")
        let file = ConfigFile(name: "f", bytes: Array(text.utf8))
        let read = try ServerConfig(Invocation(command: .serverCheck), file: file, environment: ["HOME": "/users/a"])
        #expect(read == (try load(flags + " --proxy.tls.cert /w/c --proxy.tls.key /w/k")))
    }
}
