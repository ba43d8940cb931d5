// Remembers which files a result came from, so that they are only parsed again after one of them has changed.

import Glibc
import PikoReactor

/// Reads files, and tells whether reading them again could give another result.
struct WatchedFiles {
    /// These errors last until the file's stamp changes. Others, such as a lack of descriptors, can end at any time.
    private static let lastingErrors: Set<Int32> = [ENOENT, ENOTDIR, EACCES, EFBIG, EINVAL]

    private var stamps: [(path: String, stamp: FileStamp?)] = []
    private var needsRetry = false

    /// True if nothing has been read yet.
    var haveChanged: Bool { needsRetry || stamps.isEmpty || stamps.contains { FileStamp(of: $0.path) != $0.stamp } }

    /// Reads a regular file. A pipe is refused, because it would block the supervisor.
    mutating func read(_ path: String, bytesMax: Int) throws(SystemError) -> [UInt8] {
        stamps.append((path, FileStamp(of: path)))
        do throws(SystemError) {
            return try FileContents.readFile(path, bytesMax: bytesMax)
        } catch {
            if !Self.lastingErrors.contains(error.code) { needsRetry = true }
            throw error
        }
    }
}
