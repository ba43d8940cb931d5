// The files about owners in a state folder, for the server and for the commands that run without one.

import PikoBase
public import PikoConfig
public import PikoDocuments
import PikoGossip
public import PikoReactor
import PikoRecords
import PikoServerSettings

/// Reads and writes them.
public struct OwnerFiles {
    private let files: DomainFiles

    /// `folder`: empty if the server has none.
    public init(folder: String) { files = DomainFiles(folder: folder) }

    private func read(_ name: String, bytesMax: Int) -> [UInt8]? {
        files.folder.isEmpty ? nil : try? FileContents.readFile("\(files.folder)/\(name)", bytesMax: bytesMax)
    }

    // MARK: Names

    public var owners: StoredOwners {
        let file = read(RecordFile.name, bytesMax: RecordFile.bytesMax).flatMap { try? RecordFile(reading: $0, kinds: StoredOwners.kinds) }
        let claims = read(ClaimFile.name, bytesMax: 64 << 20).flatMap(ClaimFile.parse)?.claims ?? []
        let now = SystemClock.unixNanoseconds / 1_000_000_000
        return StoredOwners(file?.map ?? RecordMap(), claims: claims, now: now)
    }

    public var index: UserIndex { owners.index }

    /// Changes when `owners` may.
    public var stamps: [FileStamp?] { [RecordFile.name, ClaimFile.name].map { FileStamp(of: "\(files.folder)/\($0)") } }

    // MARK: Self-contained invites

    /// Runs `body` as the folder's owner, and alone.
    public func locking<Value, Failure: Error>(_ body: () throws(Failure) -> Value) throws(Failure) -> Value {
        try FileAccess.asOwner(of: files.folder) { () throws(Failure) in try FileAccess.locking(files.folder, body) }
    }

    public var invitedNames: [String] { ((try? FileContents.names(in: files.invites)) ?? []).filter(User.isValid(name:)) }

    public func invitesPath(of name: String) -> String { "\(files.invites)/\(name)" }

    /// The IDs of a name's old invites. A damaged file may have lost some.
    public func invites(of name: String) throws(SystemError) -> (ids: [String], isDamaged: Bool) {
        if FileAccess.isMissing(invitesPath(of: name)) { return ([], false) }
        let bytes = try FileContents.readFile(invitesPath(of: name), bytesMax: 1_048_576)
        let ids = bytes.split(separator: 0x0a).filter { !$0.contains(0) }.map { String(decoding: $0, as: UTF8.self) }
        return (ids, bytes.last != 0x0a || bytes.contains(0))
    }

    /// Notes a self-contained invite, so that it can be revoked while the server is stopped. Call it within `locking`.
    public func record(_ order: InviteOrder) throws(Refusal) {
        do throws(SystemError) {
            try FileAccess.makeFolders(files.invites)
            let ids = try invites(of: order.name).ids + [order.id]
            try FileContents.replace(invitesPath(of: order.name), with: Array(ids.map { $0 + "\n" }.joined().utf8))
        } catch {
            throw Refusal(.conflict, "cannot record the invite: \(error)")
        }
    }

    /// Adds lines to the list without parsing it, and returns its new text. Nil unless the file still has that stamp.
    public static func appendRevocations(_ lines: [UInt8], to path: String, stamp: FileStamp?) -> [UInt8]? {
        guard let old = try? FileContents.readFile(path, bytesMax: RevocationFile.bytesMax), old.last == 0x0a else { return nil }
        let bytes = old + lines
        // UTF-16 has a zero among its first bytes.
        guard bytes.count <= RevocationFile.bytesMax, !old.prefix(8).contains(0) else { return nil }
        return (try? FileContents.replace(path, with: bytes, if: { FileStamp(of: path) == stamp })).map { bytes }
    }

    /// Reads the list of revoked tokens, and replaces it if `edit` returns true. It fails if someone else has written it meanwhile.
    public static func editRevocations(at path: String, _ edit: (inout RevocationText) -> Bool) throws(ConfigError) {
        guard !path.isEmpty else { throw ConfigError("the server has no list of revoked tokens; set \(RevocationFile.key)") }
        let stamp = FileStamp(of: path)
        do {
            var text = try RevocationText(path: path, bytes: try FileContents.readFile(path, bytesMax: RevocationFile.bytesMax))
            if edit(&text) { try FileContents.replace(path, with: try text.bytes(), if: { FileStamp(of: path) == stamp }) }
        } catch {
            throw error as? ConfigError ?? ConfigError("\(error)")
        }
    }
}
