// Creates the state folder and the keys of a server with a domain, before its configuration reads them.

import PikoAuthentication
import PikoConfig
import PikoCrypto
import PikoReactor
import PikoServerSettings

/// The files of `DomainFiles`.
enum DomainState {
    /// Reads the configuration. An existing key is never replaced. `formerFolder`: the running server's state folder.
    static func load(_ invocation: Invocation, formerFolder: String = "") throws(ConfigError) -> ServerConfig {
        try ServerConfig(invocation, environment: ProgramEnvironment.variables, read: FileContents.read) { config throws(ConfigError) in
            try create(for: config, formerFolder: formerFolder)
        }
    }

    private static func create(for config: ServerConfig, formerFolder: String) throws(ConfigError) {
        guard !config.server.domain.isEmpty else { return }
        let folder = config.server.stateFolder
        if folder == DomainDefaults.systemStateFolder, ProgramEnvironment.userIdentifier == 0, FileAccess.owner(of: folder) ?? 0 != 0 {
            throw ConfigError(
                """
                server.state_dir: \(folder) belongs to the system's service, which could not read root's files; configure that service \
                with piko server setup, or name another folder with --server.state-dir
                """)
        }
        try DomainMove.copy(from: formerFolder, for: config)
        let files = DomainFiles.used(by: config)
        let keys = files.filter { $0.kind != .revocations }
        let isFirstStart = !keys.isEmpty && keys.allSatisfy { FileAccess.isMissing($0.path) }
        // If the list goes missing later, an empty one must not bring revoked tokens back.
        let createsList = isFirstStart || FileAccess.isMissing(DomainFiles(folder: folder).invites)
        let missing = files.filter { FileAccess.isMissing($0.path) && ($0.kind != .revocations || createsList) }
        let clusterKey = try DomainFiles.clusterKey(of: config, FileContents.readFile)
        do throws(SystemError) {
            try FileAccess.makeFolders(folder)
            guard !missing.isEmpty else { return }
            // `piko server invite` reads them as the folder's owner.
            try FileAccess.asOwner(of: folder) { () throws(SystemError) in
                try FileAccess.locking(folder) { () throws(SystemError) in
                    for (path, kind) in missing where FileAccess.isMissing(path) {
                        if [folder, formerFolder].contains(where: { wasUsed(path, in: $0) }) {
                            try FileContents.replace("\(path)\(StateFolder.lossMark)\(StateFolder.now)", with: [])
                        }
                        try FileContents.replace(path, with: Array(contents(kind, clusterKey).utf8))
                    }
                }
            }
        } catch {
            throw ConfigError("server.state_dir: cannot create the server's keys: \(error); name a writable folder with --server.state-dir")
        }
    }

    /// Whether a server with that state folder has used a file of this name. Its terms for invites say so.
    private static func wasUsed(_ path: String, in folder: String) -> Bool {
        guard !folder.isEmpty, let name = path.split(separator: "/").last else { return false }
        let files = DomainFiles(folder: folder)
        guard let bytes = try? FileContents.readFile(files.terms, bytesMax: 65_536) else { return FileContents.isDirectory(files.invites) }
        let terms = InviteTerms(text: String(decoding: bytes, as: UTF8.self))
        return [terms.agents.keyFile, terms.clients.keyFile, terms.revocationFile].contains { $0.hasSuffix("/\(name)") }
    }

    private static func contents(_ kind: DomainFiles.Kind, _ clusterKey: [UInt8]?) -> String {
        if kind == .revocations { return DomainFiles.emptyRevocations }
        let purpose = kind.rawValue
        let derived = clusterKey.map { MessageAuthentication(key: $0).code(for: purpose.utf8Span.span) }
        return NewToken.secret(of: derived ?? Random.bytes(SecretStrength.bytesMin)) + "\n"
    }
}
