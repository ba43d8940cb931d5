// The files that a server with a domain keeps in its state folder.

public import PikoConfig
import PikoText

/// The paths in one state folder.
public struct DomainFiles: Sendable {
    /// A file that the server creates if it is missing.
    public enum Kind: String, Sendable {
        case agentKey = "piko agents"
        case clientKey = "piko clients"
        case revocations
    }

    public static let emptyRevocations = "[]\n"

    public let folder: String

    public init(folder: String) { self.folder = folder }

    var agentKey: String { folder + "/agents.key" }
    var clientKey: String { folder + "/clients.key" }
    public static let revocationsName = "revoked.yaml"
    var revocations: String { "\(folder)/\(Self.revocationsName)" }
    /// Holds the server's `InviteTerms`. It also shows that the folder belongs to a server with a domain.
    public static let termsName = "invite-terms"
    public var terms: String { "\(folder)/\(Self.termsName)" }

    /// The files in the state folder that the configuration uses. Empty without a domain.
    public static func used(by config: ServerConfig) -> [(path: String, kind: Kind)] {
        guard !config.server.domain.isEmpty else { return [] }
        let files = DomainFiles(folder: config.server.stateFolder)
        let all: [(path: String, kind: Kind, configured: String)] = [
            (files.agentKey, .agentKey, config.upstream.auth.hmacSecretKeyFile),
            (files.clientKey, .clientKey, config.proxy.auth.hmacSecretKeyFile),
            (files.revocations, .revocations, config.server.revokedTokensFile),
        ]
        return all.filter { $0.path == $0.configured }.map { ($0.path, $0.kind) }
    }

    /// The key that signs gossip, from which all nodes derive the same token keys. Nil if the cluster has none.
    public static func clusterKey<Failure: Error>(
        of config: ServerConfig, _ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]
    ) throws(ConfigError) -> [UInt8]? {
        var gossip = config.cluster.gossip
        try gossip.readKeys(read)
        guard let key = gossip.secretKeys.first, !SecretFile.isZeroed(key) else { return nil }
        return Array(ClusterRule.plainKey(key).utf8)
    }
}

/// What goes into a server's invites. The server saves it, so that the next start knows which files it has used.
public struct InviteTerms: Equatable, Sendable {
    /// How to sign tokens for one port.
    public struct Signing: Equatable, Sendable {
        /// Empty if the port's key is not a secret in a file.
        public var keyFile = ""
        public var issuer = ""
        public var audience = ""
    }

    /// Where agents connect.
    public var url = ""
    public var publicURL = ""
    public var agents = Signing()
    public var clients = Signing()
    public var revocationFile = ""
    /// Empty unless the server has a `LocalCertificate`.
    public private(set) var certificateFile = ""

    private static let fields: [(name: String, property: Property<InviteTerms, String>)] = [
        ("url", \.url), ("public_url", \.publicURL), ("agents.key_file", \.agents.keyFile), ("agents.issuer", \.agents.issuer),
        ("agents.audience", \.agents.audience), ("clients.key_file", \.clients.keyFile), ("clients.issuer", \.clients.issuer),
        ("clients.audience", \.clients.audience), ("revoked_tokens_file", \.revocationFile), ("certificate_file", \.certificateFile),
    ]

    /// `folder`: the server's working directory.
    public init(_ config: ServerConfig, folder: String) {
        func absolute(_ path: String) -> String { path.isEmpty || path.hasPrefix("/") ? path : "\(folder)/\(path)" }
        func signing(_ auth: AuthConfig) -> Signing {
            Signing(keyFile: absolute(auth.hmacSecretKeyFile), issuer: auth.issuer, audience: auth.audience)
        }
        let outside = try? ServerURL(settingText: String(config.proxy.publicURL.map { $0 == "*" ? "x" : $0 }))
        // Without TLS of its own, the agents' port is behind the same proxy as the clients' port.
        let hasOneEntrance = config.sharesPort || !config.proxy.tls.isEnabled && !config.upstreamTLS.isEnabled
        let port = (hasOneEntrance ? outside?.port : nil) ?? config.upstream.bindAddress.port
        url = ServerURL(host: config.upstream.host, port: port, isSecure: hasOneEntrance || config.upstreamTLS.isEnabled).settingText
        publicURL = config.proxy.publicURL
        agents = signing(config.upstream.auth)
        clients = signing(config.proxy.auth)
        revocationFile = absolute(config.server.revokedTokensFile)
        certificateFile = absolute(LocalCertificate(of: config)?.file ?? "")
    }

    /// The command for the invited user.
    public func login(_ token: InviteToken) -> String {
        let trust = certificateFile.isEmpty ? "" : " --ca " + ShellText.word(certificateFile)
        return "piko login \(url)\(trust)\(unusualForwardURL.map { " --forward-url " + $0 } ?? "") --token \(token.text)"
    }

    /// The same login as a `PIKO_LOGIN` line. `read` gets the path of the server's own certificate, if it has one.
    package func environmentLine(_ token: InviteToken, read: (String) -> [UInt8]?) -> String? {
        var fields = ["url": url, "token": token.text]
        fields["forward_url"] = unusualForwardURL
        if !certificateFile.isEmpty { fields["ca"] = String(decoding: read(certificateFile) ?? [], as: UTF8.self) }
        return (try? LoginVariable(fields: fields))?.line
    }

    /// Skips lines that it does not know.
    public init(text: String) {
        for line in text.split(separator: "\n") {
            let name = line.prefix { $0 != "=" }
            if let field = Self.fields.first(where: { $0.name == name }) {
                self[keyPath: field.property] = String(line.dropFirst(name.count + 1))
            }
        }
    }

    /// Where `piko forward` connects, if `piko login` would not guess it from `url`.
    public var unusualForwardURL: String? {
        let parts = publicURL.split(separator: "*", omittingEmptySubsequences: false)
        guard let actual = try? ServerURL(settingText: parts.joined(separator: ServerDomain.clientLabel)) else { return nil }
        return (try? ServerURL(settingText: url)).flatMap(LoginConfig.usualForwardURL) == actual ? nil : actual.settingText
    }

    /// One NAME=VALUE line for each field.
    public var text: String { Self.fields.map { "\($0.name)=\(self[keyPath: $0.property].filter { !$0.isNewline })\n" }.joined() }
}
