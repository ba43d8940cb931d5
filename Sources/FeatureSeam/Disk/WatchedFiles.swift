// Remembers which files a result came from, so that they are only parsed again after one of them has changed.

import Glibc
package import PikoReactor

/// Reads files, and tells whether reading them again could give another result. It calls the disk, so use it in a `DiskQueue`'s job.
package struct WatchedFiles: Sendable {
    /// These errors last until the file's stamp changes. Others, such as a lack of descriptors, can end at any time.
    private static let lastingErrors: Set<Int32> = [ENOENT, ENOTDIR, EACCES, EFBIG, EINVAL]

    private var stamps: [(path: String, stamp: FileStamp?)]
    private var needsRetry = false

    package init(known stamps: [(path: String, stamp: FileStamp?)] = []) { self.stamps = stamps }

    /// True if nothing has been read yet.
    package func haveChanged(_ progress: DiskQueue.Progress? = nil) -> Bool {
        if needsRetry || stamps.isEmpty { return true }
        return stamps.contains { path, stamp in
            progress?.reach(path)
            return FileStamp(of: path) != stamp
        }
    }

    /// Reads a regular file. A pipe is refused, because it may never end.
    package mutating func read(_ path: String, bytesMax: Int) throws(SystemError) -> [UInt8] {
        let file = FileCopy(reading: path, bytesMax: bytesMax)
        note(file, at: path)
        return try file.contents()
    }

    /// Reads `paths` and `others`, unless `paths` are the known files and none has changed.
    package func reread(_ paths: [String], with others: [String] = [], bytesMax: Int, _ progress: DiskQueue.Progress)
        -> (known: WatchedFiles, snapshot: FileSnapshot)?
    {
        guard paths != stamps.map(\.path) || haveChanged(progress) else { return nil }
        let snapshot = FileSnapshot(reading: paths + others, bytesMax: bytesMax, progress)
        var known = WatchedFiles()
        for path in paths { known.note(snapshot.files[path], at: path) }
        return (known, snapshot)
    }

    private mutating func note(_ file: FileCopy?, at path: String) {
        stamps.append((path, file?.stamp))
        if let failure = file?.failure, !Self.lastingErrors.contains(failure.code) { needsRetry = true }
    }
}
