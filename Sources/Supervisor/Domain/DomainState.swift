// Creates the state folder and the keys of a server with a domain, before its configuration reads them.

import PikoAuthentication
import PikoConfig
import PikoCrypto
import PikoReactor

/// The files of `DomainFiles`.
enum DomainState {
    /// Reads the configuration. An existing key is never replaced.
    static func load(_ invocation: Invocation) throws(ConfigError) -> ServerConfig {
        try ServerConfig(invocation, environment: ProgramEnvironment.variables, read: FileContents.read, beforeFiles: create)
    }

    private static func create(for config: ServerConfig) throws(ConfigError) {
        guard !config.server.domain.isEmpty else { return }
        let files = DomainFiles.used(by: config)
        let isFirstStart = !files.contains { $0.kind != .revocations && !FileAccess.isMissing($0.path) }
        let clusterKey = try DomainFiles.clusterKey(of: config, FileContents.readFile)
        let folder = config.server.stateFolder
        do throws(SystemError) {
            try FileAccess.makeFolders(folder)
            try FileAccess.locking(folder) { () throws(SystemError) in
                // The list comes first. If it goes missing later, an empty one must not bring revoked tokens back.
                for (path, kind) in files.reversed() where FileAccess.isMissing(path) {
                    if kind == .revocations, !isFirstStart, !FileAccess.isMissing(DomainFiles(folder: folder).invites) { continue }
                    try FileContents.replace(path, with: Array(contents(kind, clusterKey).utf8))
                }
            }
        } catch {
            throw ConfigError("server.state_dir: cannot create the server's keys: \(error); name a writable folder with --server.state-dir")
        }
    }

    private static func contents(_ kind: DomainFiles.Kind, _ clusterKey: [UInt8]?) -> String {
        if kind == .revocations { return DomainFiles.emptyRevocations }
        let purpose = kind.rawValue
        let derived = clusterKey.map { MessageAuthentication(key: $0).code(for: purpose.utf8Span.span) }
        return NewToken.secret(of: derived ?? Random.bytes(SecretStrength.bytesMin)) + "\n"
    }
}
