// Writes several files into a state folder, and can take that back.

package import PikoConfig
internal import PikoReactor

/// Files that have been written. Root writes them as the folder's owner.
package struct FolderChange: Sendable {
    private let folder: String
    private var former: [(path: String, bytes: [UInt8]?)] = []
    private var newFolders: [String] = []

    /// Writes all files or none. Their paths begin at `folder`.
    package init(writing files: [String: [UInt8]], in folder: String) throws(ConfigError) {
        self.folder = folder
        // Settings go last, so that a crash leaves none that name a missing file.
        func rank(_ name: String) -> Int { [StoredSettings.nodeName, StoredSettings.sharedName].firstIndex(of: name) ?? -1 }
        do throws(SystemError) {
            try makeFolder(folder)
            try FileAccess.asOwner(of: folder) { () throws(SystemError) in
                for (name, bytes) in files.sorted(by: { rank($0.key) < rank($1.key) }) { try write(bytes, as: name) }
            }
        } catch {
            undo()
            throw ConfigError("server.state_dir: \(error); free disk space for \(folder), or let this user write there")
        }
    }

    private mutating func write(_ bytes: [UInt8], as name: String) throws(SystemError) {
        for slash in name.indices where name[slash] == "/" { try makeFolder("\(folder)/\(name[..<slash])") }
        let path = "\(folder)/\(name)"
        let before = FileAccess.isMissing(path) ? nil : try FileContents.readFile(path, bytesMax: 1 << 28)
        guard before != bytes else { return }
        try FileContents.replace(path, with: bytes)
        former.append((path, before))
    }

    private mutating func makeFolder(_ path: String) throws(SystemError) {
        guard !FileContents.isDirectory(path) else { return }
        try FileAccess.makeFolders(path)
        newFolders.append(path)
    }

    package func undo() {
        FileAccess.asOwner(of: folder) {
            for (path, bytes) in former.reversed() {
                guard let bytes else {
                    FileContents.remove(path)
                    continue
                }
                // Settings that can't be taken back still need their files.
                if (try? FileContents.replace(path, with: bytes)) == nil { return }
            }
            for path in newFolders.reversed() { FileContents.removeDirectory(path) }
        }
    }
}
