// Spares a process from parsing the list of revoked tokens again. Each reload reads that list, and it rarely changes except at its end.

import PikoConfig
import Synchronization

/// The last good version of the list.
struct RevocationMemo {
    static let shared = Mutex(RevocationMemo())

    private var bytes: [UInt8] = []
    private var entries: [Revocation]?
    /// Whether more lines can only add entries.
    private var isExtensible = false

    /// Gives the same result as `RevocationFile.parse`.
    mutating func parse(_ file: ConfigFile) throws(ConfigError) -> [Revocation]? {
        if file.bytes == bytes { return entries }
        if let added = addedEntries(in: file) {
            entries? += added
        } else {
            entries = try RevocationFile.parse(file)
            isExtensible = Self.hasOneEntryPerLine(file.bytes)
        }
        bytes = file.bytes
        return entries
    }

    /// Nil if the whole file must be parsed, which also gives an error its right line number.
    private func addedEntries(in file: ConfigFile) -> [Revocation]? {
        guard isExtensible, let count = entries?.count, file.bytes.starts(with: bytes) else { return nil }
        let rest = ConfigFile(name: file.name, bytes: Array(file.bytes.dropFirst(bytes.count)))
        guard Self.hasOneEntryPerLine(rest.bytes), let added = try? RevocationFile.parse(rest) else { return nil }
        return count + added.count <= RevocationFile.countMax ? added : nil
    }

    private static func hasOneEntryPerLine(_ bytes: [UInt8]) -> Bool {
        let lineFeed = UInt8(ascii: "\n")
        guard bytes.last == lineFeed, !bytes.contains(UInt8(ascii: "\r")) else { return false }
        return bytes.split(separator: lineFeed).allSatisfy { $0.first == UInt8(ascii: "#") || $0.starts(with: "- ".utf8) }
    }
}
