// Turns the invites that an earlier release has left in files into records. It is safe to run twice. Pure.

import PikoAuthentication
public import PikoRecords

/// What those files hold.
public struct StoredInvites {
    /// The invites of one name.
    public struct File {
        let ids: [String]
        /// In milliseconds since 1970.
        let modified: UInt64

        public init(ids: [String], modified: UInt64) { (self.ids, self.modified) = (ids, modified) }
    }

    /// By the user's name.
    public var files: [String: File] = [:]
    /// The invites of users who were revoked while the server was stopped.
    public var endedIDs: [String] = []

    public init() {}

    public var isEmpty: Bool { files.isEmpty && endedIDs.isEmpty }

    /// Ends the revoked users. Write these changes before you ask for `invites`.
    public func endings(_ index: UserIndex, now: UInt64) -> [RecordChange] {
        let names = Set(endedIDs.compactMap { index.invites[$0].flatMap { index.users[$0]?.name } })
        // A file that exists again holds a later invite.
        return names.sorted().flatMap { name in index.tombstone(name, at: files[name].map { max($0.modified, 1) - 1 } ?? now) }
    }

    /// The invites that the records lack.
    public func invites(_ index: UserIndex) -> [RecordChange] {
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
