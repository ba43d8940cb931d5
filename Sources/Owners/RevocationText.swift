// The file of revoked tokens, split into the operator's text and the lines that Piko has added. A comment marks each of those. Pure.

import PikoBase
public import PikoConfig
import PikoJSON
internal import PikoMigrations
public import PikoServerSettings

/// One version of the file.
public struct RevocationText {
    private static let copyMark = "  # from the cluster's records"
    private static let endMark = "  # ends its user"
    private static let withdrawMark = " # withdraw"

    /// The entries of the operator.
    public let own: [Revocation]
    /// Copies of records. A node that has lost its records imports them again.
    public var copied: [Revocation]
    /// The invites of users who were revoked while the server was stopped.
    public var ended: [Revocation]
    /// Lines that the operator takes back for all nodes, because the node that listed them is gone.
    private(set) var withdrawn: Set<Revocation>
    private let path: String
    private let ownLines: [ArraySlice<UInt8>]

    public init(path: String, bytes: [UInt8]) throws(ConfigError) {
        if ConfigFile(name: path, bytes: bytes).isBlank { throw RevocationFile.blank(path) }
        let text = SavedText.withLineFeeds(SavedText.utf8(bytes))
        let lines = text.dropLast(text.last == 0x0a ? 1 : 0).split(separator: 0x0a, omittingEmptySubsequences: false)
        let groups = Dictionary(grouping: lines.filter { !FormsOf0_5_0.isRollbackLine($0) }) { line in
            [Self.copyMark, Self.endMark, Self.withdrawMark].first { line.reversed().starts(with: $0.utf8.reversed()) } ?? ""
        }
        func entries(_ mark: String) throws(ConfigError) -> [Revocation] {
            try RevocationFile.parse(ConfigFile(name: path, bytes: Array((groups[mark] ?? []).joined(separator: [0x0a])))) ?? []
        }
        (own, copied, ended) = (try entries(""), try entries(Self.copyMark), try entries(Self.endMark))
        withdrawn = Set(try entries(Self.withdrawMark))
        (self.path, ownLines) = (path, groups[""] ?? [])
    }

    /// How many lines `copies` may be appended for. Only a list with its entries at the left margin takes any.
    public var room: Int {
        let isBlockList = ownLines.allSatisfy { $0.isEmpty || $0.first == UInt8(ascii: "#") || $0.starts(with: "- ".utf8) }
        let count = own.count + ended.count + copied.count
        return count > 0 && (isBlockList || !copied.isEmpty) ? RevocationFile.countMax - count : 0
    }

    public static func copies(of entries: [Revocation]) -> [UInt8] { entries.flatMap { (line($0) + copyMark + "\n").utf8 } }

    /// Adds what the records revoke, and removes the copies of withdrawn lines. Returns whether that changed anything.
    public mutating func copy(from index: UserIndex) -> Bool {
        let kept = copied.filter { index.listed[$0]?.isEmpty != true || index.revoked.contains($0) }
        let missing = index.revocations.subtracting(own + kept + ended).map { ($0.recordName, $0) }.sorted { $0.0 < $1.0 }.map(\.1)
        defer { (copied, withdrawn) = (kept + missing, []) }
        return kept.count != copied.count || !missing.isEmpty || !withdrawn.isEmpty
    }

    /// The operator's entries and comments stay as they are.
    public func bytes() throws(ConfigError) -> [UInt8] {
        let kept = own.isEmpty ? ownLines.filter { $0.first == UInt8(ascii: "#") } : ownLines
        let added = ended.map { Self.line($0) + Self.endMark } + copied.map { Self.line($0) + Self.copyMark }
        let bytes = kept.flatMap { $0 + [0x0a] } + (own.isEmpty && added.isEmpty ? ["[]"] : added).flatMap { ($0 + "\n").utf8 }
        guard bytes.count <= RevocationFile.bytesMax,
            (try? RevocationFile.parse(ConfigFile(name: path, bytes: bytes))) == own + ended + copied
        else { throw ConfigError("\(path): can't be extended; start each entry at the left margin with \"- \", and remove expired ones") }
        return RevocationFile.withoutEmptyList(bytes)
    }

    private static func line(_ entry: Revocation) -> String {
        let pair = "\(entry.field): \(JSONValue.string(entry.value).documentText)"
        return entry.tenant.isEmpty ? "- \(pair)" : "- {\(pair), tenant: \(JSONValue.string(entry.tenant).documentText)}"
    }
}
