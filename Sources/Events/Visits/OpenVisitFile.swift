// Keeps the open visits through an upgrade or a crash, and the time up to which this node has the others' history.

import PikoBase
import PikoHelperJobs
import PikoReactor

/// Checked lines: that time and the node's first ID, then each visit's first use, last use and key.
/// Times are milliseconds since 1970.
struct OpenVisitFile: StoreSnapshot {
    private var bytes: [UInt8]

    static func path(in folder: String) -> String { folder + "/open1" }

    init(_ open: OpenVisits, fetchedUntil: UnixTime) {
        bytes = CheckedLine.seal(Array("\(fetchedUntil.milliseconds)\t\(open.firstNode)".utf8))
        bytes.reserveCapacity(open.visits.keys.reduce(bytes.count) { $0 + $1.bytes.count + 48 })
        for (key, times) in open.visits {
            bytes += CheckedLine.seal(Array("\(times.first.milliseconds)\t\(times.last.milliseconds)\t".utf8) + key.bytes)
        }
    }

    func write(in folder: String) throws(SystemError) { try FileContents.replace(Self.path(in: folder), with: bytes, followsLink: false) }

    /// Takes what it can read. Returns false if the file is damaged.
    static func read(in folder: String, into open: inout OpenVisits, fetchedUntil: inout UnixTime) -> Bool {
        guard FileStamp(of: path(in: folder)) != nil else { return true }
        guard let bytes = try? FileContents.readFile(path(in: folder), bytesMax: 256 << 20) else {
            FileContents.keepDamaged(path(in: folder))
            return false
        }
        var isWhole = !bytes.isEmpty
        for line in CheckedLine.ranges(in: bytes) {
            guard let body = CheckedLine.body(of: line, in: bytes) else {
                isWhole = false
                continue
            }
            let words = bytes[body].split(separator: CheckedLine.tab, maxSplits: 2)
            if words.count < 3, let first = words.first { fetchedUntil = time(first) }
            if words.count == 2 { open.firstNode = String(decoding: words[1], as: UTF8.self) }
            if words.count == 3 { open.insert(VisitKey(bytes: Array(words[2])), .init(first: time(words[0]), last: time(words[1]))) }
        }
        return isWhole
    }

    private static func time(_ word: ArraySlice<UInt8>) -> UnixTime {
        UnixTime(nanoseconds: (UInt64(String(decoding: word, as: UTF8.self)) ?? 0) &* 1_000_000)
    }
}
