// Read access to one folder and nothing outside it, whatever links it contains and however they change.

internal import Glibc
internal import PikoCIOCore

/// A folder whose files can be opened.
public final class ConfinedFolder {
    /// An open regular file or folder.
    public final class Entry {
        public let isFolder: Bool
        public let size: UInt64
        /// The time of the last change, since 1970.
        public let modified: (seconds: Int64, nanoseconds: Int)
        fileprivate let descriptor: OwnedDescriptor

        /// Throws for devices, pipes and sockets.
        fileprivate init(_ descriptor: consuming OwnedDescriptor) throws(SystemError) {
            var facts = stat()
            guard unsafe fstat(descriptor.raw, &facts) == 0, [S_IFREG, S_IFDIR].contains(facts.st_mode & S_IFMT) else {
                throw SystemError(code: ENOENT, call: "open")
            }
            isFolder = facts.st_mode & S_IFMT == S_IFDIR
            size = UInt64(clamping: facts.st_size)
            modified = (Int64(facts.st_mtim.tv_sec), facts.st_mtim.tv_nsec)
            self.descriptor = descriptor
        }

        fileprivate var link: String { "/proc/self/fd/\(descriptor.raw)" }

        /// The names in a folder, sorted.
        public func names() throws(SystemError) -> [String] { try FileContents.names(in: link) }

        /// Whether a name in this folder is a folder or a regular file. Nil for anything else, including links. Cheaper than opening it.
        public func isFolder(child name: String) -> Bool? {
            var facts = stat()
            guard unsafe fstatat(descriptor.raw, name, &facts, AT_SYMLINK_NOFOLLOW) == 0 else { return nil }
            return facts.st_mode & S_IFMT == S_IFDIR ? true : facts.st_mode & S_IFMT == S_IFREG ? false : nil
        }

        /// Up to `count` bytes. Empty at the end of the file, and after an error.
        public func read(at offset: UInt64, count: Int) -> [UInt8] {
            let number = descriptor.raw
            return unsafe [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
                filled = max(0, unsafe pread(number, buffer.baseAddress, count, off_t(clamping: offset)))
            }
        }
    }

    /// Absolute, without symbolic links.
    public let path: String

    /// Throws if the folder can't be read, or the kernel can't confine paths to it.
    public init(_ path: String) throws(SystemError) {
        guard let real = ProgramEnvironment.realPath(path) else { throw SystemError(code: errno, call: "open \(path)") }
        self.path = real
        _ = try open([])
    }

    /// Opens the entry at these path segments. Also returns the segments of its real place, to which links may have led.
    public func open(_ segments: [String]) throws(SystemError) -> (entry: Entry, place: [String]) {
        // The folder is opened anew each time, because build tools replace it.
        let number = unsafe Glibc.open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
        if number < 0 { throw SystemError(code: errno, call: "open \(path)") }
        let root = OwnedDescriptor(number)
        let result = unsafe cio_open_beneath(root.raw, (["."] + segments).joined(separator: "/"))
        _ = consume root
        let entry = try Entry(OwnedDescriptor(try result.orThrow("openat2 in \(path)")))
        let own = path.utf8.split(separator: UInt8(ascii: "/")).map { String(decoding: $0, as: UTF8.self) }
        let real = ProgramEnvironment.realPath(entry.link)?.utf8.split(separator: UInt8(ascii: "/")).map {
            String(decoding: $0, as: UTF8.self)
        }
        guard let real, real.starts(with: own) else { throw SystemError(code: ENOENT, call: "open") }
        return (entry, Array(real.dropFirst(own.count)))
    }
}
