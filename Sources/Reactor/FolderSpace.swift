// Whether files can be written in a folder, found out without writing one.

internal import Glibc

/// The room that this process has in a folder.
public struct FolderSpace: Equatable, Sendable {
    public let freeBytes: UInt64
    /// False if the file system has run out of inodes.
    public let takesFiles: Bool

    public init(freeBytes: UInt64, takesFiles: Bool) {
        self.freeBytes = freeBytes
        self.takesFiles = takesFiles
    }

    /// Throws if the folder is missing or not writable.
    public init(of path: String) throws(SystemError) {
        var facts = statvfs()
        guard unsafe access(path + "/.", W_OK) == 0, unsafe statvfs(path, &facts) == 0 else { throw SystemError(code: errno, call: path) }
        // Root may use the reserved blocks. Some file systems report no sizes at all.
        let blocks = UInt64(geteuid() == 0 ? facts.f_bfree : facts.f_bavail)
        let (bytes, isHuge) = blocks.multipliedReportingOverflow(by: UInt64(facts.f_frsize))
        freeBytes = facts.f_blocks == 0 || isHuge ? .max : bytes
        takesFiles = facts.f_files == 0 || facts.f_ffree > 0
    }

    /// Why nothing can be saved, or soon won't be; nil if there is enough room.
    public var shortage: (isFull: Bool, text: String)? {
        if !takesFiles { return (true, "the disk has no free inodes") }
        if freeBytes == 0 { return (true, "the disk is full") }
        return freeBytes < Self.lowBytes ? (false, "the disk has only \(freeBytes / 1_024) KiB of free space") : nil
    }

    /// A file is written beside its old version, and thousands of tenants need a few megabytes.
    private static let lowBytes: UInt64 = 4 << 20
}
