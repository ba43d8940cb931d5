// Creates the state folder and the keys of a server with a domain, before its configuration reads them.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoCrypto
import PikoFeatureSeam
import PikoNodeState
import PikoReactor
import PikoServerSettings

/// The files of `DomainFiles`.
enum DomainState {
    /// Reads the configuration of a server that starts.
    static func start(_ invocation: Invocation) throws(ConfigError) -> (config: ServerConfig, move: AddressMove?) {
        var stored = try read(invocation)
        try stored.refuseIgnoredNode()
        let move = try OwnAddress.refresh(&stored)
        return (try load(stored, formerFolder: "", isStart: true), move)
    }

    /// Reads the configuration again. `formerFolder`: the running server's state folder.
    static func load(_ invocation: Invocation, formerFolder: String, unsavedMove: AddressMove?) throws(ConfigError) -> ServerConfig {
        var stored = try read(invocation)
        if let unsavedMove, unsavedMove.isMissing(from: stored.node) { stored.node = unsavedMove.settings }
        return try load(stored, formerFolder: formerFolder, isStart: false)
    }

    private static func read(_ invocation: Invocation) throws(ConfigError) -> StoredSettings {
        let stored = try StoredSettings(invocation, environment: ProgramEnvironment.variables)
        // The service's user can write these settings, and they can name a program to run.
        if !stored.node.texts.isEmpty || !stored.shared.texts.isEmpty { try refuseServiceFolder(stored.folder) }
        if let problem = FolderFormat.problem(of: stored.folder) { throw ConfigError(problem) }
        return stored
    }

    /// An existing key is never replaced.
    private static func load(_ stored: StoredSettings, formerFolder: String, isStart: Bool) throws(ConfigError) -> ServerConfig {
        for name in [StoredSettings.nodeName, StoredSettings.sharedName] where !formerFolder.isEmpty {
            guard FileAccess.owner(of: "\(formerFolder)/\(name)") != nil, FileAccess.isMissing("\(stored.folder)/\(name)") else { continue }
            throw ConfigError("server.state_dir: \(formerFolder) has this node's settings; stop the server, and move that folder")
        }
        return try stored.load(read: FileContents.read) { (config: ServerConfig) throws(ConfigError) in
            if let problem = FolderFormat.problem(of: config.stateFolder) { throw ConfigError(problem) }
            if isStart { try requireLastingFolder(config, stored) }
            if !formerFolder.isEmpty { try StateLock.checkMove(from: formerFolder, to: config.stateFolder) }
            try create(for: config, formerFolder: formerFolder, derivesKeys: !stored.hasClusterKey)
        }
    }

    private static func requireLastingFolder(_ config: ServerConfig, _ stored: StoredSettings) throws(ConfigError) {
        try StateFolderAccess.requireFolder(of: config, ProgramEnvironment.variables)
        let domain = config.server.domain
        if domain.isEmpty || domain == "localhost" || DomainName.isBelowLocalhost(domain) { return }
        let isNamed = !stored.given["server.state_dir"].isEmpty || ProgramEnvironment.variables["STATE_DIRECTORY"] != nil
        // A node with peers gets its records back from them.
        guard !isNamed, config.cluster.join.isEmpty, Container.wouldLose(config.stateFolder) else { return }
        throw ConfigError(
            """
            server.state_dir: \(config.stateFolder) is on no volume, so users, keys and certificates would end with this container; mount \
            a volume there. If you don't need them later, name the folder with --server.state-dir
            """)
    }

    /// The contents of a key's file.
    static func newKey(_ bytes: [UInt8] = Random.bytes(SecretStrength.bytesMin)) -> [UInt8] {
        Array((NewToken.secret(of: bytes) + "\n").utf8)
    }

    /// `derivesKeys`: nodes that were given one cluster key by hand need the same token keys, and have no other way to get them.
    private static func create(for config: ServerConfig, formerFolder: String, derivesKeys: Bool) throws(ConfigError) {
        guard !config.server.domain.isEmpty else { return }
        let folder = config.server.stateFolder
        try refuseServiceFolder(folder)
        try DomainMove.copy(from: formerFolder, for: config)
        try LocalCertificate(of: config)?.create(for: config.server.domain, in: folder)
        let files = DomainFiles.used(by: config)
        let keys = files.filter { $0.kind != .revocations }
        let isFirstStart = !keys.isEmpty && keys.allSatisfy { FileAccess.isMissing($0.path) }
        let missing = files.filter { path, kind in
            guard FileAccess.isMissing(path) else { return false }
            // If the list goes missing later, an empty one must not bring revoked tokens back.
            return kind != .revocations || isFirstStart || !wasUsed(path, in: folder)
        }
        let clusterKey = derivesKeys ? try DomainFiles.clusterKey(of: config, FileContents.readFile) : nil
        do throws(SystemError) {
            try FileAccess.makeFolders(folder)
            guard !missing.isEmpty else { return }
            try FileAccess.asOwner(of: folder) { () throws(SystemError) in
                try FileAccess.locking(folder) { () throws(SystemError) in
                    for (path, kind) in missing where FileAccess.isMissing(path) {
                        let isLost = [folder, formerFolder].contains { wasUsed(path, in: $0) }
                        if isLost {
                            try FileContents.replace("\(path)\(StateFolder.lossMark)\(StateFolder.now)", with: [])
                        }
                        // Someone may have deleted the key to end its tokens.
                        try FileContents.replace(path, with: contents(kind, isLost ? nil : clusterKey))
                    }
                }
            }
        } catch {
            let volume = "mount a volume at \(folder) that user \(ProgramEnvironment.userIdentifier) can write"
            let advice = Container.isInside ? volume : "name a writable folder with --server.state-dir"
            throw ConfigError("server.state_dir: cannot create the server's keys: \(error); \(advice)")
        }
    }

    private static func refuseServiceFolder(_ folder: String) throws(ConfigError) {
        let system = DomainDefaults.systemStateFolder
        if [system, ProgramEnvironment.realPath(system)].contains(folder), ProgramEnvironment.userIdentifier == 0,
            FileAccess.owner(of: folder) ?? 0 != 0
        {
            throw ConfigError(
                """
                server.state_dir: \(folder) belongs to the system's service, which could not read root's files; configure that service \
                with piko server setup, or name another folder with --server.state-dir
                """)
        }
    }

    /// Whether a server with that state folder has used a file of this name. Its terms for invites say so.
    private static func wasUsed(_ path: String, in folder: String) -> Bool {
        guard !folder.isEmpty, let name = path.split(separator: "/").last else { return false }
        let files = DomainFiles(folder: folder)
        guard let bytes = try? FileContents.readFile(files.terms, bytesMax: 65_536) else { return !FileAccess.isMissing(files.terms) }
        let terms = InviteTerms(text: String(decoding: bytes, as: UTF8.self))
        return [terms.agents.keyFile, terms.clients.keyFile, terms.revocationFile].contains { $0.hasSuffix("/\(name)") }
    }

    private static func contents(_ kind: DomainFiles.Kind, _ clusterKey: [UInt8]?) -> [UInt8] {
        if kind == .revocations { return Array(DomainFiles.emptyRevocations.utf8) }
        let purpose = kind.rawValue
        return clusterKey.map { newKey(MessageAuthentication(key: $0).code(for: purpose.utf8Span.span)) } ?? newKey()
    }
}
