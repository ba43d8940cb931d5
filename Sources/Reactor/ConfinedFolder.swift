// Read access to one folder and nothing outside it, whatever links it contains and however they change.
//
// The kernel gets one name at a time and follows no link. openat2 could do this in one call, but systemd's RestrictSUIDSGID forbids it.

internal import Glibc
internal import PikoCIOCore

/// Opens files inside a folder.
public enum ConfinedFolder {
    /// An open regular file or folder.
    public final class Entry {
        public let facts: FileFacts
        fileprivate let descriptor: OwnedDescriptor

        /// Throws for devices, pipes and sockets.
        fileprivate init(_ descriptor: consuming OwnedDescriptor) throws(SystemError) {
            var raw = stat()
            guard unsafe fstat(descriptor.raw, &raw) == 0, let facts = FileFacts(raw) else { throw SystemError(code: ENODEV, call: "open") }
            self.facts = facts
            self.descriptor = descriptor
        }

        /// The names in a folder, sorted.
        public func names() throws(SystemError) -> [String] { try FileContents.names(in: "/proc/self/fd/\(descriptor.raw)") }

        /// Describes a folder or a regular file in this folder. Nil for anything else, including links. Cheaper than opening it.
        public func describe(child name: String) -> FileFacts? {
            var raw = stat()
            return unsafe fstatat(descriptor.raw, name, &raw, AT_SYMLINK_NOFOLLOW) == 0 ? FileFacts(raw) : nil
        }

        /// Up to `count` bytes. Empty at the end of the file, and after an error.
        public func read(at offset: UInt64, count: Int) -> [UInt8] {
            let number = descriptor.raw
            return unsafe [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
                filled = max(0, unsafe pread(number, buffer.baseAddress, count, off_t(clamping: offset)))
            }
        }
    }

    /// The names that one path may visit, including those in links. It also ends loops.
    private static let stepsMax = 255

    /// Opens the entry at these path segments. Also returns the segments of its real place, to which links may have led.
    /// `root` has no links. It is opened anew each time, because build tools replace it.
    public static func open(_ segments: [String], in root: String) throws(SystemError) -> (entry: Entry, place: [String]) {
        let outside = SystemError(code: EXDEV, call: "open")
        var way = [try Entry(OwnedDescriptor(unsafe cio_open_child(AT_FDCWD, root, false).orThrow("open")))]
        var (place, rest) = ([String](), Array(segments.reversed()))
        for _ in 0...stepsMax {
            let current = way[place.count]
            guard let name = rest.popLast() else { return (current, place) }
            if name.utf8.contains(where: { $0 == 0 || $0 == UInt8(ascii: "/") }) { throw outside }
            if name == "." { continue }
            if name == ".." {
                // The kernel's ".." would lead outside if the folder has been moved meanwhile.
                guard place.popLast() != nil else { throw outside }
                way.removeLast()
            } else if let target = target(ofLink: name, in: current.descriptor.raw) {
                if target.utf8.first == UInt8(ascii: "/") { throw outside }
                rest += Self.segments(of: target).reversed()
            } else {
                let number = try unsafe cio_open_child(current.descriptor.raw, name, !rest.isEmpty).orThrow("open")
                way.append(try Entry(OwnedDescriptor(number)))
                place.append(name)
            }
        }
        throw SystemError(code: ELOOP, call: "open")
    }

    public static func segments(of path: String) -> [String] {
        path.utf8.split(separator: UInt8(ascii: "/")).map { String(decoding: $0, as: UTF8.self) }
    }

    public static func isLink(_ path: String) -> Bool { target(ofLink: path, in: AT_FDCWD) != nil }

    private static func target(ofLink name: String, in folder: Int32) -> String? {
        var text = [UInt8](repeating: 0, count: Int(PATH_MAX))
        let count = unsafe readlinkat(folder, name, &text, Int(PATH_MAX))
        return count > 0 ? String(decoding: text.prefix(count), as: UTF8.self) : nil
    }
}
