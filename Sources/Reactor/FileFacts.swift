// The kind, size and age of a file, as a file server needs them.

internal import Glibc

/// Describes a regular file or a folder.
public struct FileFacts {
    public let isFolder: Bool
    public let size: UInt64
    /// In seconds since 1970, and never in the future.
    public let modified: Int64
    /// Changes with the file, even if a tool restores its size and modification time.
    public let version: String

    /// Nil for links, devices, pipes and sockets.
    init?(_ facts: stat) {
        isFolder = facts.st_mode & S_IFMT == S_IFDIR
        guard isFolder || facts.st_mode & S_IFMT == S_IFREG else { return nil }
        size = UInt64(clamping: facts.st_size)
        modified = min(Int64(facts.st_mtim.tv_sec), Int64(SystemClock.unixNanoseconds / 1_000_000_000))
        let (written, changed) = (facts.st_mtim, facts.st_ctim)
        version = "\(facts.st_ino) \(facts.st_size) \(written.tv_sec).\(written.tv_nsec) \(changed.tv_sec).\(changed.tv_nsec)"
    }
}
