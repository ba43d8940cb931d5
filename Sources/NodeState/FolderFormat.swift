// Keeps this release out of a state folder that only later ones can read.

internal import PikoMigrations
internal import PikoReactor

/// For all that opens a state folder: a start, a reload, a trial run, and commands on a stopped server.
package enum FolderFormat {
    /// What is wrong with the folder, and the cure. A folder without the file is older than the file.
    package static func problem(of folder: String) -> String? {
        guard !folder.isEmpty, let file = try? FileContents.readFile("\(folder)/\(StoredFormat.fileName)", bytesMax: 4_096) else {
            return nil
        }
        return StoredFormat.problem(of: file).map { "server.state_dir: \(folder) \($0), or restore an earlier backup" }
    }
}
