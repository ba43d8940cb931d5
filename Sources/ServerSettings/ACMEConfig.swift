// The settings under `acme`: certificates that the server orders and renews by itself (docs/certificates.md).

internal import PikoBase
internal import PikoConfig

/// Automatic certificates for the proxy port.
public struct ACMEConfig: Equatable, Sendable {
    public static let rootsBytesMax = 1 << 20

    public var acceptsTerms = false
    public var directory = "https://acme-v02.api.letsencrypt.org/directory"
    public var email = ""
    /// Verifies the CA's own HTTPS. Empty: the system's CAs.
    public var rootAuthorities = ""
    /// Empty: `acme` in the state folder.
    public var storage = ""
    public var names: [String] = []
    /// The external account binding (RFC 8555 section 7.3.4).
    public var bindingID = ""
    public var bindingKey = ""
    public var bindingKeyFile = ""
    /// Where the server answers DNS queries for challenges. Empty: nowhere.
    public var dnsAddress = ""
    public var dnsHook = ""
    /// 0: the CA's usual limit.
    public var weeklyLimit = 0

    public static let invalidNameAdvice =
        "no CA certifies this name; use only letters, digits and inner hyphens, with at most 63 of them between two dots"
    public static let ownAddressAdvice = "name an address that hostname -I shows; behind NAT, only the DNS records have the public one"

    public init() {}

    public var isEnabled: Bool { acceptsTerms }
    /// Whether the server can pass dns-01, which wildcards need.
    public var hasDNS: Bool { !dnsAddress.isEmpty || !dnsHook.isEmpty }

    /// How many new certificates a registered domain may get in a week. Nil: no limit is known.
    public var effectiveWeeklyLimit: Int? {
        weeklyLimit > 0 ? weeklyLimit : FetchURL(directory)?.server.host.lowercased() == "acme-v02.api.letsencrypt.org" ? 50 : nil
    }

    /// The binding's key in the URL-safe alphabet without padding. CAs hand it out in either alphabet.
    public var canonicalBindingKey: String { String(bindingKey.filter { $0 != "=" }.map { $0 == "+" ? "-" : $0 == "/" ? "_" : $0 }) }

    /// A host name or wildcard in lower case. Nil if no certificate can have it.
    public static func certificateName(_ text: String) -> String? {
        let prefix = text.hasPrefix("*.") ? "*." : ""
        guard let host = DomainName.normalised(text.dropFirst(prefix.count)), host.contains("."), !host.contains("_"),
            // It must fit into a file's name, with a suffix.
            host.utf8.count <= 240, !host.split(separator: ".").contains(where: { $0.first == "-" || $0.last == "-" })
        else { return nil }
        return prefix + host
    }

    static let settings: [Setting<ACMEConfig>] = [
        Setting(
            "accept_terms", \.acceptsTerms,
            "Accept the CA's terms of service, and get certificates for the proxy port automatically (docs/certificates.md)."),
        Setting("directory", \.directory, placeholder: "URL", check: directoryRule, "The CA's ACME directory."),
        Setting("email", \.email, placeholder: "ADDRESS", check: emailRule, "The contact address for a new account at the CA."),
        Setting(
            "root_cas", \.rootAuthorities, placeholder: "FILE", traits: .file,
            "Verify the directory's HTTPS with the CAs in this PEM file. Defaults to the system's CAs."),
        Setting(
            "storage", \.storage, placeholder: "FOLDER", traits: .localPath,
            "A folder for certificates and keys that all nodes share. By default, nodes exchange them and keep them in server.state_dir."),
        Setting(
            "names", list: \.names, placeholder: "NAME", check: nameRule,
            "More host names or wildcards that get certificates, beside those of proxy.public_url, routes and claims."),
        Setting(
            "weekly_limit", \.weeklyLimit, check: weeklyLimitRule,
            "New certificates per registered domain and week. 0 means 50 at Let's Encrypt and no limit at other CAs."),
        Setting("eab.key_id", \.bindingID, placeholder: "ID", "The key ID, if the CA requires an external account binding."),
        Setting("eab.hmac_key", \.bindingKey, isSecret: true, "The key of the external account binding, in Base64."),
        Setting("eab.hmac_key_file", \.bindingKeyFile, placeholder: "FILE", traits: .file, "A file that contains acme.eab.hmac_key."),
        Setting(
            "dns.bind_addr", \.dnsAddress, placeholder: "ADDRESS", check: addressRule,
            """
            Get wildcard certificates by answering DNS challenges at this address, such as 192.0.2.1:53. Needs an NS record for \
            _acme-challenge.DOMAIN that names this server.
            """),
        Setting(
            "dns.hook", \.dnsHook, placeholder: "FILE", traits: .localPath,
            """
            Get wildcard certificates by running this program with add or remove, a TXT record's name and its value. After add, it \
            must exit only when all name servers have the record.
            """),
    ]

    @Sendable private static func directoryRule(_ text: String) -> String? {
        guard let server = FetchURL(text)?.server else { return "is not an https URL" }
        return server.isSecure || ["localhost", "127.0.0.1", "::1"].contains(server.host) ? nil : "must use https, except on localhost"
    }

    @Sendable private static func emailRule(_ text: String) -> String? {
        let parts = text.split(separator: "@", omittingEmptySubsequences: false)
        let isPlain = text.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f && !",:?<>".utf8.contains($0) }
        let isAddress = isPlain && parts.count == 2 && !parts[0].isEmpty && DomainName.normalised(parts[1]) != nil
        return text.isEmpty || isAddress ? nil : "is not one email address (for example ops@example.com)"
    }

    @Sendable private static func weeklyLimitRule(_ count: Int) -> String? {
        (0...100_000).contains(count) ? nil : "must be from 0 to 100000"
    }

    @Sendable private static func nameRule(_ text: String) -> String? {
        certificateName(text) != nil ? nil : "is not a name for a certificate; write shop.example.com or *.example.com, in ASCII"
    }

    @Sendable private static func addressRule(_ text: String) -> String? {
        if text.isEmpty { return nil }
        guard let address = try? BindAddress(settingText: text), address.port != 0,
            address.host == BindAddress.ownHost || DomainName.normalised(address.host) == nil
        else {
            return "is not an IP address with a port (for example 192.0.2.1:53)"
        }
        return nil
    }

    mutating func readFiles<Failure: Error>(_ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]) throws(ConfigError) {
        if !bindingKeyFile.isEmpty {
            guard bindingKey.isEmpty else { throw ConfigError("acme.eab.hmac_key_file: acme.eab.hmac_key is set too; remove one of them") }
            bindingKey = try SecretFile.read(bindingKeyFile, "acme.eab.hmac_key_file", read)
        }
        guard isEnabled, !rootAuthorities.isEmpty else { return }
        let bytes: [UInt8]
        do throws(Failure) {
            bytes = try read(rootAuthorities, ACMEConfig.rootsBytesMax)
        } catch {
            throw ConfigError("acme.root_cas: \(error)")
        }
        guard bytes.split(separator: UInt8(ascii: "-")).contains(where: { $0.elementsEqual("BEGIN CERTIFICATE".utf8) }) else {
            throw ConfigError("acme.root_cas: \(rootAuthorities): no certificate in it; it must be a PEM file")
        }
    }

    /// Workers never talk to the CA.
    var withoutBinding: ACMEConfig {
        var rest = self
        (rest.bindingID, rest.bindingKey, rest.bindingKeyFile) = ("", "", "")
        return rest
    }

    private func validateCluster(_ proxy: ServerConfig.Proxy, hasKey: Bool) throws(ConfigError) {
        if storage.isEmpty, !hasKey {
            throw ConfigError(
                """
                acme.storage: is not set, and nodes exchange certificates only with a cluster key; set cluster.gossip.secret_key_files, or \
                name a folder that all nodes share
                """)
        }
        guard proxy.nodeTLS.serverName.isEmpty, !proxy.nodeTLS.skipsVerification, !proxy.tls.hasFiles else { return }
        throw ConfigError("proxy.tls.client.server_name: nodes need a name to verify each other; set one such as node.piko.example.com")
    }

    func validate(_ config: ServerConfig) throws(ConfigError) {
        let hasKey = !config.cluster.gossip.secretKeys.isEmpty || !config.cluster.gossip.secretKeyFiles.isEmpty
        if isEnabled, !config.cluster.join.isEmpty { try validateCluster(config.proxy, hasKey: hasKey) }
        if !isEnabled, !names.isEmpty || hasDNS {
            throw ConfigError("acme.\(hasDNS ? "dns" : "names"): has no effect without acme.accept_terms; read the CA's terms and set it")
        }
        if !dnsAddress.isEmpty, !dnsHook.isEmpty { throw ConfigError("acme.dns.hook: acme.dns.bind_addr is set too; remove one of them") }
        if !hasDNS, let wildcard = names.first(where: { $0.hasPrefix("*") }) {
            throw ConfigError("acme.names: the wildcard \(wildcard) needs acme.dns.bind_addr or acme.dns.hook")
        }
        if bindingID.isEmpty != (bindingKey.isEmpty && bindingKeyFile.isEmpty) {
            throw ConfigError("acme.eab: needs both key_id and hmac_key; the CA gives you the two together")
        }
        let key = canonicalBindingKey
        guard key.utf8.count % 4 != 1, key.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-" || $0 == "_") }) else {
            throw ConfigError("acme.eab.hmac_key: is not Base64; copy it as the CA shows it")
        }
    }
}
