// `piko server --domain`: the defaults of a public server. Each applies only if the file and the flags leave its key alone.
// The exceptions are the token keys, the trusted proxies and the public URL. An empty value would let strangers in, so it gets the default.

import PikoBase
import PikoConfig

/// Completes a server's configuration from `server.domain`.
public struct DomainDefaults {
    private let given: GivenSettings

    init(_ given: GivenSettings) { self.given = given }

    /// The state folder of a server with a domain, unless `server.state_dir` is set.
    public static func stateFolder(environment: [String: String]) -> String {
        if let unit = environment["STATE_DIRECTORY"]?.split(separator: ":").first { return String(unit) }
        if let state = environment["XDG_STATE_HOME"], state.hasPrefix("/") { return state + "/piko" }
        guard let home = environment["HOME"], home.hasPrefix("/"), !["/", "/root", "/nonexistent"].contains(home) else {
            return systemStateFolder
        }
        return home + "/.local/state/piko"
    }

    public static let systemStateFolder = "/var/lib/piko"

    /// A start goes on with these, unless the public URL would have port 0.
    static func mistakes(_ config: ServerConfig) -> [ToleratedError] {
        guard !config.server.domain.isEmpty else { return [] }
        let ports = [("proxy.bind_addr", config.proxy.bindAddress), ("upstream.bind_addr", config.upstream.bindAddress)]
        let withoutPort = ports.filter { $1.port == 0 }.map { key, _ in
            ToleratedError(key, "\(key): server.domain needs a fixed port, because invites and public URLs name it; write one such as :443")
        }
        guard config.proxy.auth.assumesRequiredEndpoints else { return withoutPort }
        let message = """
            proxy.auth: needs require_endpoints, because every token of its issuer would open every private endpoint; write true, or false \
            to allow that. To check the tokens of an API's customers, use jwt in a rule instead (docs/rules.md)
            """
        return withoutPort + [ToleratedError("proxy.auth.require_endpoints", message)]
    }

    func apply(to config: inout ServerConfig) throws(ConfigError) {
        guard !config.server.domain.isEmpty else { return }
        config.server.domain = config.server.domain.lowercased()
        if config.server.stateFolder.isEmpty { config.server.stateFolder = Self.stateFolder(environment: given.environment) }
        let isLocal = applyLocalCertificate(to: &config)
        guard config.proxy.tls.isEnabled || isBehindTLSProxy(config) else {
            throw ConfigError(
                """
                server.domain: needs certificates; add --acme.accept-terms to get them from Let's Encrypt, or set proxy.tls.cert and \
                proxy.tls.key. docs/server.md lists the keys for a proxy in front that terminates TLS. To try Piko on this machine, use \
                --domain piko.localhost
                """)
        }
        if config.proxy.publicURL.isEmpty, let mistake = Self.mistakes(config).first, mistake.key == "proxy.bind_addr" {
            throw ConfigError(mistake.message)
        }
        if !given.has("proxy.bind_addr") {
            config.proxy.bindAddress = isLocal ? LocalCertificate.address : BindAddress(host: "", port: 443)
        }
        applyPorts(to: &config)
        try applyCluster(to: &config)
        applyAccess(to: &config)
        let clientHost = "\(ServerDomain.clientLabel).\(config.server.domain)"
        guard config.acme.isEnabled, !config.acme.names.contains(clientHost) else { return }
        guard ACMEConfig.certificateName(clientHost) != nil else {
            throw ConfigError("server.domain: no certificate can have the name \(clientHost); choose a shorter or plainer domain")
        }
        config.acme.names.append(clientHost)
    }

    /// Returns whether the server makes its own certificate. It does so only if it has no other way to offer TLS.
    private func applyLocalCertificate(to config: inout ServerConfig) -> Bool {
        guard DomainName.isBelowLocalhost(config.server.domain) else { return false }
        guard !config.proxy.tls.isEnabled, !given.has("proxy.tls.cert"), !isBehindTLSProxy(config) else { return false }
        let certificate = LocalCertificate(domain: config.server.domain, folder: config.server.stateFolder)
        config.proxy.tls.certificate = certificate.file
        config.proxy.tls.key = certificate.keyFile
        return true
    }

    /// A certificate's path that came out empty must not turn TLS off. A proxy reuses connections, so agents need their own port.
    private func isBehindTLSProxy(_ config: ServerConfig) -> Bool {
        guard !given.has("proxy.tls"), !given.has("acme"), given.has("proxy.bind_addr"), given.has("upstream.bind_addr") else {
            return false
        }
        return config.proxy.bindAddress != config.upstream.bindAddress && config.proxy.publicURL.hasPrefix("https://")
            && !config.trustedProxies.blocks.isEmpty
    }

    private func applyPorts(to config: inout ServerConfig) {
        let domain = config.server.domain
        let address = config.proxy.bindAddress
        if !given.has("upstream.bind_addr") { config.upstream.bindAddress = address }
        if config.upstream.host.isEmpty { config.upstream.host = domain }
        if !given.has("admin.bind_addr") { config.admin.bindAddress.host = "127.0.0.1" }
        if config.proxy.publicURL.isEmpty {
            config.proxy.publicURL = "https://*.\(domain)" + (address.port == 443 ? "" : ":\(address.port)")
        }
        let isBalanced = config.proxy.entrance.usesProxyProtocol
        if config.sharesPort, !given.has("upstream.proxy_protocol") { config.upstream.entrance.usesProxyProtocol = isBalanced }
        // On a port of their own, agents' tokens still need TLS.
        if !config.sharesPort, !given.has("upstream.tls") {
            config.upstream.tls = config.proxy.tls
            config.upstream.tls.clientAuthorities = ""
        }
        let ports = config.proxy.ports.filter { !$0.isUDP }
        let isDecided =
            given.has("proxy.ports") && config.proxy.ports.isEmpty
            || ports.contains { $0.route == .redirect || $0.address.numbers ~= 80 }
        guard address.port == 443, !isDecided else { return }
        var redirect = TCPPortConfig()
        (redirect.address.host, redirect.address.numbers, redirect.route) = (address.host, 80...80, .redirect)
        redirect.entrance.usesProxyProtocol = isBalanced
        config.proxy.ports.append(redirect)
    }

    private func applyCluster(to config: inout ServerConfig) throws(ConfigError) {
        // The domain itself selects the agents' side of the shared port.
        if config.proxy.tls.isEnabled, !given.has("proxy.tls.client.server_name") {
            config.proxy.nodeTLS.serverName = "\(ServerDomain.clientLabel).\(config.server.domain)"
        }
        let gossip = config.cluster.gossip
        guard gossip.secretKeys.isEmpty, gossip.secretKeyFiles.isEmpty else { return }
        if !given.has("cluster.gossip.bind_addr") { config.cluster.gossip.bindAddress.host = "127.0.0.1" }
        guard config.cluster.join.isEmpty, config.cluster.gossip.bindAddress.isLoopback else {
            throw ConfigError("server.domain: a cluster needs a key, or strangers could join it; set cluster.gossip.secret_key_files")
        }
    }

    private func applyAccess(to config: inout ServerConfig) {
        let files = DomainFiles(folder: config.server.stateFolder)
        if !config.upstream.auth.isEnabled { config.upstream.auth.hmacSecretKeyFile = files.agentKey }
        // An operator who configures clients' tokens expects every client to need one, even if the section came out empty.
        let isPrivate = given.has("proxy.auth")
        if config.proxy.auth.trustsIssuer, !given.has("proxy.auth.require_endpoints") {
            config.proxy.auth.requiresEndpoints = true
            config.proxy.auth.assumesRequiredEndpoints = true
        }
        if !config.proxy.auth.isEnabled { config.proxy.auth.hmacSecretKeyFile = files.clientKey }
        if !given.has("proxy.public_http") { config.proxy.visitors.isHTTPPublic = !isPrivate }
        // Pass-through checks neither tokens nor client certificates, so it is only for servers whose visitors need neither.
        if config.proxy.tls.isEnabled, !given.has("proxy.tls.passthrough") {
            let isPublic = config.proxy.visitors.isHTTPPublic && !given.has("proxy.tls.client_cas")
            if isPublic { config.proxy.passthrough = .on }
        }
        if !config.trustedProxies.isConfigured { config.trustedProxies = .trustingNobody }
        if !given.has("proxy.refuse_http_to_tcp") { config.proxy.visitors.refusesOtherKinds = true }
        if !given.has("proxy.drop_shared_cookies") { config.proxy.visitors.dropsSharedCookies = true }
        if !given.has(RevocationFile.key) { config.server.revokedTokensFile = files.revocations }
    }
}

extension ServerConfig {
    /// Whether the server has a domain and no cluster key. Nobody may join it, not even a local user.
    public var isAlone: Bool { !server.domain.isEmpty && cluster.gossip.secretKeys.isEmpty && cluster.gossip.secretKeyFiles.isEmpty }
}
