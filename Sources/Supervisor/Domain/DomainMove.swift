// Lets the keys and the list of revoked tokens of a server with a domain follow a changed `server.state_dir`. New keys would end
// every invite, and an empty list would bring revoked tokens back.

import PikoConfig
import PikoReactor
import PikoServerSettings

/// Copies what the new folder lacks. It replaces nothing.
enum DomainMove {
    static func copy(from former: String, for config: ServerConfig) throws(ConfigError) {
        let folder = config.server.stateFolder
        guard !former.isEmpty, former != folder else { return }
        let used = DomainFiles.used(by: config).map { (name: $0.path.dropFirst(folder.count), kind: $0.kind) }
        let certificate = LocalCertificate(of: config).map { [$0.keyFile, $0.file].map { $0.dropFirst(folder.count) } } ?? []
        do throws(SystemError) {
            var files: [(path: String, bytes: [UInt8])] = []
            // The keys go last, so that a folder which has them has the rest too.
            for name in certificate + used.map(\.name).reversed() where FileAccess.isMissing(folder + name) {
                if FileAccess.isMissing(former + name) { continue }
                files.append((folder + name, try FileContents.readFile(former + name, bytesMax: RevocationFile.bytesMax)))
            }
            try FileAccess.makeFolders(folder)
            try FileAccess.asOwner(of: folder) { () throws(SystemError) in
                for (path, bytes) in files { try FileContents.replace(path, with: bytes) }
            }
        } catch {
            throw ConfigError("server.state_dir: cannot copy the server's keys from \(former): \(error)")
        }
        for (name, kind) in used where kind == .revocations { try checkRevocations(of: former + name, areIn: folder + name) }
    }

    /// The new folder may hold an earlier copy.
    private static func checkRevocations(of old: String, areIn new: String) throws(ConfigError) {
        var failure: SystemError?
        func read(_ path: String, bytesMax: Int) throws(SystemError) -> [UInt8] {
            do throws(SystemError) {
                return try FileContents.readFile(path, bytesMax: bytesMax)
            } catch {
                if !error.isMissingFile { failure = error }
                throw error
            }
        }
        func entries(_ path: String) -> Set<[String]> {
            Set(((try? RevocationFile.read(path, read)) ?? []).map { ["\($0.part)", $0.value, $0.tenant] })
        }
        let isComplete = entries(old).isSubset(of: entries(new))
        if let failure { throw ConfigError("server.state_dir: cannot compare the revoked tokens: \(failure); fix that, and try again") }
        if isComplete { return }
        throw ConfigError("server.state_dir: \(new) lacks entries of \(old), so revoked tokens would work again; add them")
    }
}
