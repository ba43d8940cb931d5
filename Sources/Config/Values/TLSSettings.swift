// The keys of TLS: the certificates of a port and who may connect to it; what a client shows and whom it trusts. All of them
// are paths of PEM files, which the programs read; a key or certificate is never in the configuration itself.

/// TLS on a port.
public struct PortTLS: Equatable, Sendable {
    /// The certificate, and the chain behind it.
    public var certificate = ""
    public var key = ""
    /// Further pairs, "CERT:KEY", for other names.
    public var certificates: [String] = []
    public var clientAuthorities = ""
    /// Whether the port also has the certificates of `acme`. It follows that setting.
    public var isAutomatic = false

    public init() {}

    /// Whether the port speaks TLS.
    public var isEnabled: Bool { hasFiles || isAutomatic }
    public var hasFiles: Bool { !certificate.isEmpty || !key.isEmpty }

    /// The files of each certificate and its key, the default first.
    public var pairs: [(certificate: String, key: String)] {
        (hasFiles ? [(certificate, key)] : []) + certificates.compactMap(Self.split)
    }

    package static let settings: [Setting<PortTLS>] = [
        Setting(
            "cert", \.certificate, placeholder: "FILE", traits: .file,
            "Enable TLS with the certificate and chain in this PEM file. The file is read at startup, on reload, and when it changes."),
        Setting("key", \.key, placeholder: "FILE", traits: .file, "The certificate's private key (PEM, without a passphrase)."),
        Setting(
            "certs", list: \.certificates, placeholder: "CERT:KEY", traits: .filePair, check: pairRule,
            """
            More certificates with their keys, chosen by the host name that the client requests (SNI). Wildcard certificates work. \
            If none matches, cert is used.
            """),
        Setting(
            "client_cas", \.clientAuthorities, placeholder: "FILE", traits: .file, isGuard: true,
            "Require client certificates (mTLS) signed by a CA in this PEM file."),
    ]

    static func split(_ text: String) -> (certificate: String, key: String)? {
        let parts = text.split(separator: ":", omittingEmptySubsequences: false).map { trimmed(String($0)) }
        guard parts.count == 2, !parts[0].isEmpty, !parts[1].isEmpty else { return nil }
        return (parts[0], parts[1])
    }

    @Sendable static func pairRule(_ text: String) -> String? {
        split(text) == nil ? "is not of the form CERT:KEY (two paths without colons)" : nil
    }

    package func validate(_ path: String) throws(ConfigError) {
        if certificate.isEmpty != key.isEmpty {
            throw ConfigError("\(path): \(certificate.isEmpty ? "key is set, and cert is not" : "cert is set, and key is not")")
        }
        guard !isEnabled else { return }
        if !certificates.isEmpty { throw ConfigError("\(path).certs: needs cert and key as the default certificate") }
        if !clientAuthorities.isEmpty { throw ConfigError("\(path).client_cas: needs cert and key") }
    }
}

/// TLS towards a server.
public struct ClientTLS: Equatable, Sendable {
    public var certificate = ""
    public var key = ""
    public var rootAuthorities = ""
    public var skipsVerification = false
    /// Whom servers must prove to be; empty: whom the client connects to.
    public var serverName = ""

    public init() {}

    /// The keys for other nodes, which are known by their addresses.
    package static let nodeSettings: [Setting<ClientTLS>] =
        sharedSettings + [
            Setting(
                "server_name", \.serverName, placeholder: "NAME",
                "The name to expect in other nodes' certificates (docs/tls.md). Defaults to forward.DOMAIN, or else the node's address.")
        ]

    package static let settings: [Setting<ClientTLS>] =
        sharedSettings + [
            Setting(
                "server_name", \.serverName, placeholder: "NAME", check: nameRule,
                "The name to send (SNI) and to expect in the peer's certificate. Defaults to the host in the URL.")
        ]

    @Sendable private static func nameRule(_ text: String) -> String? {
        text.isEmpty || AddressText.isHost(text) ? nil : "is not a host name without a port (for example app.example.com)"
    }

    private static let sharedSettings: [Setting<ClientTLS>] = [
        Setting("cert", \.certificate, placeholder: "FILE", traits: .file, "A PEM file with the client certificate and its chain."),
        Setting("key", \.key, placeholder: "FILE", traits: .file, "The certificate's private key (PEM, without a passphrase)."),
        Setting(
            "root_cas", \.rootAuthorities, placeholder: "FILE", traits: .file,
            "Verify the peer's certificate with the CAs in this PEM file. Defaults to the system's CAs."),
        Setting(
            "insecure_skip_verify", \.skipsVerification,
            "Don't verify the peer's certificate. Anyone on the network path can then read and change the traffic."),
    ]

    package func validate(_ path: String) throws(ConfigError) {
        if certificate.isEmpty != key.isEmpty {
            throw ConfigError("\(path): \(certificate.isEmpty ? "key is set, and cert is not" : "cert is set, and key is not")")
        }
    }
}
