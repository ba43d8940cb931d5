// Turns a node's `invites/` and `revoked.yaml` into records. `piko server invite` writes these files while the
// server is stopped. Pure.

import PikoAuthentication
import PikoJSON
public import PikoRecords
import PikoServerSettings

/// What the files held at the last import, so that the next one notices what was removed.
public struct FileImport: Equatable {
    /// One file of `invites/`.
    public struct Invited {
        let ids: [String]
        /// In milliseconds since 1970.
        let modified: UInt64

        public init(ids: [String], modified: UInt64) { (self.ids, self.modified) = (ids, modified) }
    }

    /// Further lines apply only at the node that lists them.
    public static let linesMax = 10_000
    /// Beyond this many lines in all nodes' files, a line that is shared already gets no further record.
    private static let listingsMax = 30_000
    /// Stands for the file of a copied line whose record is lost.
    private static let unknownFile: UInt64 = 0

    /// Whether the state folder was empty at a start, and the node has not caught up since.
    public var isFresh: Bool
    /// The ID of this node's list. The node's own ID may change with each start.
    private let file: UInt64
    private var lines: Set<Revocation> = []

    public init(isFresh: Bool, file: UInt64) { (self.isFresh, self.file) = (isFresh, file) }

    public init?(stored bytes: [UInt8]) {
        guard let json = try? JSONValue.parse(bytes.span, bytesMax: bytes.count), let file = UInt64(json.text("file"), radix: 16)
        else { return nil }
        self.file = file
        isFresh = json["fresh"] == .bool(true)
        lines = Set((json["lines"]?.allStrings ?? []).compactMap(Revocation.init(recordName:)))
    }

    public var stored: [UInt8] {
        JSONValue(fields: [
            "fresh": .bool(isFresh), "file": .string(String(file, radix: 16)),
            "lines": JSONValue(strings: lines.map(\.recordName).sorted()),
        ]).documentBytes
    }

    /// The revocations in the files. Write them before you ask for the invites.
    public mutating func revocations(_ text: RevocationText, _ files: [String: Invited], _ index: UserIndex, now: UInt64) -> [RecordChange]
    {
        let own = Set(text.own)
        let endedIDs = text.ended.map(\.value)
        let names = Set(endedIDs.compactMap { index.invites[$0].flatMap { index.users[$0]?.name } })
        // A file that exists again holds a later invite.
        var changes = names.sorted().flatMap { index.tombstone($0, at: files[$0].map { max($0.modified, 1) - 1 } ?? now) }
        let shared = text.own.filter(\.fitsRecord).suffix(Self.linesMax)
        let orphans = (text.copied + text.ended).filter { index.listed[$0] == nil && $0.fitsRecord }
        let hasRoom = index.listed.values.reduce(0) { $0 + $1.count } < Self.listingsMax
        for entry in Set(shared).subtracting(index.revoked) where index.listed[entry]?.contains(file) != true {
            if hasRoom || !index.isRevoked(entry) { changes.append(OwnerRecords.list(entry, in: file, isListed: true)) }
        }
        changes += Set(orphans).subtracting(index.revoked).map { OwnerRecords.list($0, in: Self.unknownFile, isListed: true) }
        for entry in lines.union(text.withdrawn).subtracting(own) {
            let listers = (index.listed[entry] ?? []).filter { $0 == file || $0 == Self.unknownFile || text.withdrawn.contains(entry) }
            changes += listers.map { OwnerRecords.list(entry, in: $0, isListed: false) }
        }
        lines = Set(shared)
        return changes
    }

    /// The invites that the records lack.
    public static func invites(_ files: [String: Invited], _ index: UserIndex) -> [RecordChange] {
        var changes: [RecordChange] = []
        for (name, file) in files {
            let ids = Set(file.ids).filter { index.invites[$0] == nil && User.Invite.isValid(id: $0, of: name) }
            if ids.isEmpty { continue }
            let tombstone = index.tombstones[name]
            // A tombstone also covers the earlier invites in another node's files.
            let known = tombstone.flatMap { $0.time >= file.modified ? $0.user : nil } ?? index.users(named: name).first?.id
            // Every node that imports this name arrives at the same user.
            var id = known ?? TokenDigest.id(Array("imported \(name)".utf8))
            while known == nil, index.ended.contains(id) { id &+= 1 }
            if known == nil { changes.append(OwnerRecords.create(User(id: id, name: name, created: 0))) }
            changes += ids.map { OwnerRecords.add(User.Invite(id: $0, expiry: nil, isOldKind: true), to: id) }
        }
        return changes
    }
}
