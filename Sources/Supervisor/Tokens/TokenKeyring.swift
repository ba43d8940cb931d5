// The keys that tokens are checked with, for all ports of one configuration: from the configuration's own text, and from the files
// that it names, which are read again now and then. Workers can read no file; they are told (`ControlMessage.tokenKeys`).
//
// A port whose keys can't be had at start or at a reload is an error of the configuration. Later, the keys from before go on.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoCrypto
import PikoFeatureSeam
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// Keys of all ports.
final class TokenKeyring {
    /// How often files are looked at.
    static let refreshEvery = Duration.seconds(2)

    /// A key as workers are told of it.
    private struct Source: Equatable {
        var kind: TokenKeyKind
        var bytes: [UInt8]
    }

    /// The key files of one port, for a thread to look at.
    struct Files: Sendable {
        fileprivate let place: Int
        let paths: [String]
        fileprivate var known: WatchedFiles
        fileprivate var snapshot = FileSnapshot()

        /// Nil if none has changed.
        func reread(_ progress: DiskQueue.Progress) -> Files? {
            let news = known.reread(paths, bytesMax: max(KeyDocument.bytesMax, SecretFile.bytesMax), progress)
            return news.map { Files(place: place, paths: paths, known: $0.known, snapshot: $0.snapshot) }
        }
    }

    private final class Port {
        let port: TokenPort
        @CopyOnWrite private(set) var auth: AuthConfig
        let filePaths: [String]
        let isFetched: Bool
        var sources: [Source] = []
        /// What workers were told of a key set that is fetched.
        var toldDocuments: [[UInt8]] = []
        /// What was wrong when they were read last; nil: nothing.
        var problem: String?
        var files = WatchedFiles()

        init(_ port: TokenPort, _ auth: CopyOnWrite<AuthConfig>) {
            self.port = port
            _auth = auth
            filePaths = Self.filePaths(auth.wrappedValue)
            isFetched = auth.wrappedValue.jwks.httpURL != nil
        }

        /// With the same keys. Each keyring notices later changes by itself, since each has workers of its own to tell.
        convenience init(copying other: Port) {
            self.init(other.port, other.$auth)
            sources = other.sources
            toldDocuments = other.toldDocuments
            if other.problem == nil { files = other.files }
        }

        /// For the next keyring. Keys that are only text never change, so keyrings share them.
        var kept: Port { hasFiles || isFetched ? Port(copying: self) : self }

        var path: String { port.path }

        var hasFiles: Bool { !filePaths.isEmpty }

        private static func filePaths(_ auth: AuthConfig) -> [String] {
            let single = [auth.hmacSecretKeyFile, auth.rsaPublicKeyFile, auth.ecdsaPublicKeyFile, auth.jwks.filePath ?? ""]
            return single.filter { !$0.isEmpty } + auth.extraSecretFiles
        }
    }

    private let ports: [Port]

    /// The keys of the configuration, whose files were read; a key set's is read here. `known`: the current keyring. Where `isKnown` is true and
    /// the settings are the same, its keys are newer than the text in the configuration: files may have changed since.
    init(
        _ config: ServerConfig, after known: TokenKeyring? = nil, keySets: FileSnapshot = FileSnapshot(),
        where isKnown: (TokenPort) -> Bool = { _ in false }
    ) {
        func stays(_ old: Port, _ new: (port: TokenPort, auth: CopyOnWrite<AuthConfig>)) -> Bool {
            old.port == new.port && old.$auth == new.auth && (old.problem == nil || !old.sources.isEmpty) && isKnown(new.port)
        }
        let all = known?.ports ?? []
        let (old, new) = Array.withoutCommonEnds(all, config.tokenPorts, by: stays)
        let before = Dictionary(old.map { ($0.port, $0) }) { first, _ in first }
        var fresh: [Port] = []
        let middle = new.map { wanted in
            if let same = before[wanted.port], stays(same, wanted) { return same.kept }
            fresh.append(Port(wanted.port, wanted.auth))
            return fresh[fresh.count - 1]
        }
        ports = all[..<old.startIndex].map(\.kept) + middle + all[old.endIndex...].map(\.kept)
        for port in fresh {
            do throws(ConfigError) {
                port.sources = try Self.sources(port, port.auth, keySets, log: nil)
            } catch {
                port.problem = error.description
            }
        }
    }

    /// What is wrong with the keys of the first port, or tenant, that has none; nil: nothing.
    var problem: String? { ports.lazy.compactMap(\.problem).first }

    /// The same for the ports only. Missing keys of a tenant don't stop the server; nobody can use that tenant until they appear.
    var problemOfPorts: String? { ports.lazy.filter(\.port.tenant.isEmpty).compactMap(\.problem).first }

    /// What is wrong with the key file of a tenant whose last good keys exist only here, so that an upgrade would lose them.
    var problemOfKeptKeys: String? { ports.lazy.filter { !$0.port.tenant.isEmpty && !$0.sources.isEmpty }.compactMap(\.problem).first }

    /// Problems with the keys of tenants.
    var problemsOfTenants: [(tenant: String, text: String)] {
        ports.compactMap { port in
            port.port.tenant.isEmpty || port.port.issuer != nil ? nil : port.problem.map { (port.port.tenant, $0) }
        }
    }

    /// The same for the key files of `proxy.issuers`. They don't stop the server either.
    var problemsOfIssuers: [String] { ports.compactMap { $0.problem != nil && $0.port.issuer != nil ? $0.problem : nil } }

    /// The messages with the keys of the wanted ports.
    func messages(_ keySets: KeySets, where isWanted: (TokenPort) -> Bool = { _ in true }) -> [ControlMessage] {
        ports.flatMap { isWanted($0.port) ? Self.messages($0, keySets) : [] }
    }

    /// Ports whose keys differ from those of the previous keyring.
    func changes(since before: TokenKeyring) -> Set<TokenPort> {
        let (former, current) = Array.withoutCommonEnds(before.ports, ports) { $0.port == $1.port && $0.sources == $1.sources }
        let old = Dictionary(former.map { ($0.port, $0.sources) }) { first, _ in first }
        return Set(current.filter { old[$0.port] != $0.sources }.map(\.port))
    }

    /// The URL of the key set of a port's tokens; nil: it is not fetched.
    func fetchedURL(_ port: TokenPort) -> String? {
        ports.first { $0.port == port && $0.isFetched }?.auth.jwks.endpoint
    }

    /// The messages about fetched key sets that have changed.
    func fetchedChanges(_ keySets: KeySets) -> [ControlMessage] {
        var messages: [ControlMessage] = []
        for port in ports where port.isFetched {
            let documents = keySets.documents(port.auth.jwks.endpoint)
            if documents != port.toldDocuments { messages += Self.messages(port, keySets) }
        }
        return messages
    }

    /// The key files of the tenants, or those of the server's own ports.
    func files(ofTenants: Bool) -> [Files] {
        ports.enumerated().compactMap { place, port in
            guard port.hasFiles, port.port.tenant.isEmpty != ofTenants else { return nil }
            return Files(place: place, paths: port.filePaths, known: port.files)
        }
    }

    /// Takes this keyring's files after they were read again. Returns the messages for the workers.
    func take(_ changed: [Files], _ log: Logger, _ keySets: KeySets) -> [ControlMessage] {
        var messages: [ControlMessage] = []
        for files in changed {
            let port = ports[files.place]
            port.files = files.known
            var fresh = port.auth
            if !fresh.hmacSecretKeyFile.isEmpty { fresh.hmacSecretKey = "" }
            if !fresh.extraSecretFiles.isEmpty { fresh.extraSecrets = [] }
            if !fresh.rsaPublicKeyFile.isEmpty { fresh.rsaPublicKey = "" }
            if !fresh.ecdsaPublicKeyFile.isEmpty { fresh.ecdsaPublicKey = "" }
            do throws(ConfigError) {
                try fresh.readFiles(port.path) { (path: String, bytesMax: Int) throws(SystemError) in
                    try files.snapshot.read(path, bytesMax: bytesMax)
                }
                let texts = fresh.keys(port.path).map { Array($0.text.utf8) }
                if port.problem == nil, fresh.jwks.filePath == nil, texts == port.sources.map(\.bytes) { continue }
                let sources = try Self.sources(port, fresh, files.snapshot, log: nil)
                if port.problem != nil { log.info(.server, "the keys for tokens can be read again") { $0.field("port", port.path) } }
                port.problem = nil
                guard sources != port.sources else { continue }
                // Once more, to say what is left out of it.
                port.sources = try Self.sources(port, fresh, files.snapshot, log: log)
                log.info(.server, "the keys for tokens have changed") { $0.field("port", port.path) }
                messages += Self.messages(port, keySets)
            } catch {
                guard port.problem != error.description else { continue }
                port.problem = error.description
                log.error(.server, "the keys for tokens can't be read; keeping the previous keys") {
                    $0.field("port", port.path)
                    $0.field("err", error.description)
                }
            }
        }
        return messages
    }

    /// The keys of a port, each found to be one.
    private static func sources(_ port: Port, _ auth: AuthConfig, _ files: FileSnapshot, log: Logger?) throws(ConfigError) -> [Source] {
        var sources: [Source] = []
        var keys = TokenKeys()
        for key in auth.keys(port.path) {
            let bytes = Array(key.text.utf8)
            do throws(KeyError) {
                switch key.kind {
                case .secret:
                    try keys.add(secret: bytes)
                    sources.append(Source(kind: .secret, bytes: bytes))
                case .rsa:
                    try keys.add(rsaPEM: bytes)
                    sources.append(Source(kind: .rsa, bytes: bytes))
                case .ecdsa:
                    try keys.add(ecdsaPEM: bytes)
                    sources.append(Source(kind: .ecdsa, bytes: bytes))
                }
            } catch {
                throw ConfigError("\(key.source): \(error.text)")
            }
        }
        guard let path = auth.jwks.filePath else { return sources }
        let bytes: [UInt8]
        do throws(SystemError) {
            bytes = try files.read(path, bytesMax: KeyDocument.bytesMax)
        } catch {
            throw ConfigError("\(port.path).jwks.endpoint: \(error)")
        }
        do throws(KeyDocument.Problem) {
            let document = try KeyDocument(bytes.span, from: .file)
            for skipped in document.skipped {
                log?.warn(.server, "a key of a key set is not used") {
                    $0.field("port", port.path)
                    $0.field("key", skipped.text)
                }
            }
        } catch {
            throw ConfigError("\(port.path).jwks.endpoint: \(path): \(error.text)")
        }
        sources.append(Source(kind: .fileDocument, bytes: bytes))
        return sources
    }

    private static func messages(_ port: Port, _ keySets: KeySets) -> [ControlMessage] {
        var messages = [ControlMessage.tokenKeys(port: port.port, kind: .begin, bytes: [])]
        port.toldDocuments = port.isFetched ? keySets.documents(port.auth.jwks.endpoint) : []
        for source in port.sources + port.toldDocuments.map({ Source(kind: .fetchedDocument, bytes: $0) }) {
            var rest = source.bytes[...]
            while rest.count > ControlLimits.tokenKeyBytesMax {
                messages.append(
                    .tokenKeys(port: port.port, kind: .piece, bytes: Array(rest.prefix(ControlLimits.tokenKeyBytesMax))))
                rest = rest.dropFirst(ControlLimits.tokenKeyBytesMax)
            }
            messages.append(.tokenKeys(port: port.port, kind: source.kind, bytes: Array(rest)))
        }
        messages.append(.tokenKeys(port: port.port, kind: .end, bytes: []))
        return messages
    }
}

extension TokenPort {
    /// The path of its settings: "proxy.auth".
    fileprivate var path: String {
        if tenant.isEmpty { return "\(listener).auth" }
        if let issuer { return "\(TokenIssuer.key).\(issuer)" }
        return "upstream.tenants.\(tenant).\(listener == .proxy ? "proxy_auth" : "auth")"
    }
}

extension ServerConfig {
    /// The ports, and the tenants at them, that ask for tokens; and the issuers of rules.
    var tokenPorts: [(port: TokenPort, auth: CopyOnWrite<AuthConfig>)] {
        var ports = PortSettings.table(self).map { (port: TokenPort($0.kind), auth: CopyOnWrite(wrappedValue: $0.auth)) }
        for issuer in rules.issuers { ports.append((TokenPort(issuer: issuer.id), CopyOnWrite(wrappedValue: issuer.auth))) }
        ports.reserveCapacity(ports.count + 2 * upstream.tenants.count)
        for tenant in upstream.tenants {
            ports.append((TokenPort(.upstream, tenant: tenant.id), tenant.$auth))
            ports.append((TokenPort(.proxy, tenant: tenant.id), tenant.$proxyAuth))
        }
        return ports.filter(\.auth.wrappedValue.isEnabled)
    }
}
