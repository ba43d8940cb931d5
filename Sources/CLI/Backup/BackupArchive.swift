// The file of `piko server backup`. Pure.
//
//     "piko backup 1\n"  time:u64  node  cluster  domain  (path  size:u32  contents)*  SHA-256 of all that
//
// Numbers are little-endian, and a text begins with its size as a u16. Paths are in ascending order.

import PikoBase
import PikoCrypto

/// Files by their relative paths, and where they came from.
struct BackupArchive: Equatable {
    enum Failure: String, ByteReadError {
        case foreign = "is not a backup of Piko"
        case newer = "comes from a newer version of Piko; upgrade this machine"
        case damaged = "is damaged or cut short; copy it again, or use an earlier backup"

        static var truncated: Failure { .damaged }
        static var invalidText: Failure { .damaged }
    }

    /// In seconds since 1970.
    var time: UInt64 = 0
    var node = ""
    /// The fingerprint of the records' key; empty if the node has none.
    var cluster = ""
    var domain = ""
    var files: [String: [UInt8]] = [:]

    static let bytesMax = 1 << 30
    static let mark = Array("piko backup ".utf8)
    static let title = mark + "1\n".utf8
    private static let checksumBytes = 32
    private static let timeMax: UInt64 = 1 << 37

    /// Whether the path stays below the folder that it begins in.
    static func isSafe(_ path: String) -> Bool {
        let parts = path.utf8.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
        return parts.count <= 8 && parts.allSatisfy { !$0.isEmpty && $0.first != UInt8(ascii: ".") && $0.allSatisfy { $0 >= 0x20 } }
    }

    /// The files below a folder, by their paths from there.
    func files(in folder: String) -> [String: [UInt8]] {
        let prefix = "\(folder)/".utf8
        var found: [String: [UInt8]] = [:]
        for (path, bytes) in files where path.utf8.starts(with: prefix) {
            found[String(decoding: path.utf8.dropFirst(prefix.count), as: UTF8.self)] = bytes
        }
        return found
    }

    /// A server that has never had a second node has no fingerprint, so the domain counts too.
    func isOfAnother(cluster: String, domain: String) -> Bool {
        let (ours, theirs) = self.cluster.isEmpty || cluster.isEmpty ? (self.domain, domain) : (self.cluster, cluster)
        return !ours.isEmpty && !theirs.isEmpty && ours != theirs
    }

    var bytes: [UInt8] {
        var bytes = Self.title
        func add(_ number: UInt64, width: Int) { bytes += (0..<width).map { UInt8(truncatingIfNeeded: number >> (8 * $0)) } }
        func add(_ text: String) {
            add(UInt64(text.utf8.count), width: 2)
            bytes += text.utf8
        }
        add(time, width: 8)
        for text in [node, cluster, domain] { add(text) }
        for (path, contents) in files.sorted(by: { $0.key < $1.key }) {
            add(path)
            add(UInt64(contents.count), width: 4)
            bytes += contents
        }
        return bytes + SHA256.hash(bytes)
    }
}

extension BackupArchive {
    init(reading file: [UInt8]) throws(Failure) {
        guard file.starts(with: Self.mark) else { throw Self.mark.starts(with: file) ? .damaged : .foreign }
        let body = Array(file.dropLast(Self.checksumBytes))
        guard SHA256.hash(body).elementsEqual(file.suffix(Self.checksumBytes)) else { throw .damaged }
        guard body.starts(with: Self.title) else { throw .newer }
        var reader = ByteReader<Failure>(at: Self.title.count)
        func text() throws(Failure) -> String {
            let length = Int(try reader.u16(body.span))
            return try reader.text(body.span, length: length)
        }
        time = try reader.u64(body.span)
        guard time < Self.timeMax else { throw .damaged }
        (node, cluster, domain) = (try text(), try text(), try text())
        var previous = ""
        while reader.offset < body.count {
            let (path, size) = (try text(), Int(try reader.u32(body.span)))
            guard path > previous, Self.isSafe(path) else { throw .damaged }
            files[path] = Array(body[try reader.take(size, of: body.span)])
            previous = path
        }
    }
}
