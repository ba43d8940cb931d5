// Turns a node's `invites/` and `revoked.yaml` into records. Version 0.3.0 writes these files, and so does `piko server invite` while the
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

    /// Whether the state folder was empty at a start, and the node has not caught up since.
    public var isFresh: Bool
    private var invites: Set<String> = []
    private var lines: Set<Revocation> = []

    public init(isFresh: Bool) { self.isFresh = isFresh }

    public init?(stored bytes: [UInt8]) {
        guard let json = try? JSONValue.parse(bytes.span, bytesMax: bytes.count) else { return nil }
        isFresh = json["fresh"] == .bool(true)
        invites = Set(json["invites"]?.allStrings ?? [])
        lines = Set((json["lines"]?.allStrings ?? []).compactMap(Revocation.init(recordName:)))
    }

    public var stored: [UInt8] {
        JSONValue(fields: [
            "fresh": .bool(isFresh), "invites": JSONValue(strings: invites.sorted()),
            "lines": JSONValue(strings: lines.map(\.recordName).sorted()),
        ]).documentBytes
    }

    /// The revocations in the files. Write them before you ask for the invites.
    public mutating func revocations(_ text: RevocationText, _ files: [String: Invited], _ book: OwnerBook, now: UInt64) -> [RecordChange] {
        let (own, present) = (Set(text.own), Set(files.values.flatMap(\.ids)))
        // The command of version 0.3.0 lists the IDs and removes their file.
        let endedIDs = text.ended.map(\.value) + invites.subtracting(present).filter { own.contains(Revocation(.id, $0)) }
        let names = Set(endedIDs.compactMap { book.invites[$0].flatMap { book.users[$0]?.name } })
        // A file that exists again holds a later invite.
        var changes = names.sorted().flatMap { book.ending($0, at: files[$0].map { max($0.modified, 1) - 1 } ?? now) }
        let shared = text.own.filter(\.fitsRecord).suffix(Self.linesMax)
        let orphans = (text.copied + text.ended).filter { book.listed[$0] == nil && $0.fitsRecord }
        changes += Set(shared + orphans).filter { !book.isRevoked($0) }.map { OwnerRecords.list($0, isListed: true) }
        changes += lines.subtracting(own).filter { book.listed[$0] == true }.map { OwnerRecords.list($0, isListed: false) }
        (invites, lines) = (present, Set(shared))
        return changes
    }

    /// The invites that the records lack.
    public static func invites(_ files: [String: Invited], _ book: OwnerBook) -> [RecordChange] {
        var changes: [RecordChange] = []
        for (name, file) in files {
            let ids = Set(file.ids).filter { book.invites[$0] == nil && User.Invite.isValid(id: $0, of: name) }
            if ids.isEmpty { continue }
            let ending = book.endings[name]
            // An ending also covers the earlier invites of a node that was still on version 0.3.0.
            let known = ending.flatMap { $0.time >= file.modified ? $0.user : nil } ?? book.users(named: name).first?.id
            // Every node that imports this name arrives at the same user.
            var id = known ?? TokenDigest.id(Array("imported \(name)".utf8))
            while known == nil, book.ended.contains(id) { id &+= 1 }
            if known == nil { changes.append(OwnerRecords.create(User(id: id, name: name, created: 0))) }
            changes += ids.map { OwnerRecords.add(User.Invite(id: $0, expiry: nil, isOldKind: true), to: id) }
        }
        return changes
    }
}
