// Users as records: merges between nodes, imports from files, and what a worker makes of a token.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoDocuments
import PikoMigrations
import PikoRecords
import PikoServerSettings
import Testing

@testable import PikoOwners

/// A node that follows its records change by change.
private struct Side {
    let name: String
    var map = RecordMap()
    var index = UserIndex(RecordMap())
    lazy var lines = SharedLines(file: UInt64(name.utf8.first ?? 1))

    subscript(name: String) -> User? { index.users(named: name).first }

    mutating func write(_ changes: [RecordChange]) throws {
        if changes.isEmpty { return }
        try map.apply(changes, as: RecordAuthor(node: name, run: UInt64(name.utf8.first ?? 0)))
        _ = index.follow(changes.map(\.key), in: map)
    }

    mutating func invite(_ name: String, id: UInt64) throws {
        let invite = User.Invite(id: "\(name)-\(id)", expiry: nil, isOldKind: false)
        try write([OwnerRecords.create(User(id: id, name: name, created: id)), OwnerRecords.add(invite, to: id)])
    }

    mutating func change(_ name: String, _ edit: (inout UserChange) -> Void) throws {
        var change = UserChange()
        edit(&change)
        try write(change.records(for: #require(self[name])))
    }

    mutating func take(_ records: [Record]) {
        for record in records {
            map.insert([record])
            _ = index.follow([record.key], in: map)
        }
    }

    mutating func read(_ list: String, _ files: [String: StoredInvites.File] = [:]) throws {
        func entries(_ bytes: [UInt8]) throws -> [Revocation] { try RevocationFile.parse(ConfigFile(name: "list", bytes: bytes)) ?? [] }
        var old = StoredInvites()
        old.files = files
        old.endedIDs = try entries(InvitesOf0_12_0.endingLines(in: Array(list.utf8))).map(\.value)
        try write(old.endings(index, now: 500))
        try write(old.invites(index))
        let changes = lines.share(try entries(Array(list.utf8)), index)
        try write(changes)
        let stored = lines.stored
        lines = try #require(SharedLines(stored: stored))
    }
}

@Suite struct UserIndexTests {
    @Test func anEndedUserLeavesNoRecordAndNoConcurrentGrant() throws {
        var left = Side(name: "a")
        var right = Side(name: "b")
        try left.invite("bob", id: 1)
        let count = left.map.count
        try left.invite("ada", id: 2)
        try left.change("ada") { $0.hosts = ["shop.test"] }
        right.take(left.map.all)
        try left.write(left.index.tombstone("ada", at: 5))
        #expect(left.map.count == count && left.index.isRevoked(Revocation(.id, "ada-2")))

        var grant = UserChange()
        grant.reach = ["ada*"]
        try right.write(right.index.binding(grant.records(for: #require(right["bob"]))))
        try right.change("ada") { $0.note = "late" }
        left.take(right.map.all)
        try left.write(left.index.leftovers(of: 2))
        #expect(left.map.count == count && left["bob"]?.reach == [])
    }

    @Test(arguments: [true, false]) func aReachEndsIfItsUserLosesTheName(losesName: Bool) throws {
        var (left, right) = (Side(name: "left"), Side(name: "right"))
        try left.invite("bob", id: 1)
        try left.invite("eve", id: 2)
        try left.invite("ada", id: 4)
        try right.invite("ada", id: losesName ? 3 : 5)
        var grant = UserChange()
        grant.reach = ["ada", "ada-*", "eve-db"]
        try left.write(left.index.binding(grant.records(for: #require(left["bob"]))))
        #expect(left.index.access(of: try #require(left["bob"]), at: 0).reach.sorted() == grant.reach)

        left.take(right.map.all)
        right.take(left.map.all)
        for index in [left.index, right.index, UserIndex(left.map)] {
            let bob = try #require(index.users(named: "bob").first)
            #expect(index.access(of: bob, at: 0).reach.sorted() == (losesName ? ["eve-db"] : grant.reach))
        }
    }

    @Test func bothSidesOfAPartitionAgreeInAnyOrder() throws {
        var (left, right) = (Side(name: "left"), Side(name: "right"))
        for (id, name) in ["bob", "eve"].enumerated() { try left.invite(name, id: UInt64(id + 1)) }
        try left.change("bob") { $0.reach = ["db", "eve-db"] }
        right.take(left.map.all)
        try left.invite("ada", id: 4)
        try right.invite("ada", id: 3)
        try left.change("bob") { ($0.reach, $0.endpointsMax, $0.isSuspended, $0.hosts) = (["eve-db"], 2, true, ["shop.test"]) }
        try right.change("bob") { ($0.reach, $0.endpointsMax) = (["db", "eve-db", "pump-*"], 5) }
        try right.change("ada") { $0.hosts = ["shop.test"] }
        try left.write(left.index.tombstone("eve", at: 9))
        try right.write([OwnerRecords.add(User.Invite(id: "eve-late", expiry: nil, isOldKind: true), to: 2)])
        let all = (left.map.all + right.map.all).sorted { $0.key < $1.key }
        for start in all.indices {
            var node = Side(name: "third")
            let order = Array(all[start...] + all[..<start])
            node.take(start % 2 == 0 ? order : order.reversed())
            #expect(node.index.users == UserIndex(node.map).users)
            #expect(node["bob"]?.reach == ["pump-*"] && node["bob"]?.endpointsMax == 2 && node["bob"]?.isSuspended == true)
            #expect(
                node.index.users(named: "ada").map { node.index.access(of: $0, at: 0).accountState } == [.active, .blocked]
                    && node["ada"]?.id == 3
            )
            #expect(OwnerMap(ServerConfig()).with(node.index.held).grantee(of: .host("shop.test")) == .user("bob"))
            #expect(node.index.held.contains(.user("ada")) && node.index.held.contains(.user("bob")))
            #expect(Set(node.index.revoked.map(\.value)) == ["eve-2", "eve-late"])
        }
    }

    @Test func anErrorNamesItsField() {
        let edits: [(String, (inout UserChange) -> Void)] = [
            ("hosts", { $0.hosts = ["a b"] }), ("ports", { $0.ports = ["9-1"] }), ("ports", { $0.ports = (1...65).map { "\($0)" } }),
            ("reach", { $0.reach = ["a*b"] }), ("reach", { $0.reach = [""] }), ("max_endpoints", { $0.endpointsMax = 0 }),
            ("note", { $0.note = "a\nb" }),
        ]
        for (field, edit) in edits {
            var change = UserChange()
            edit(&change)
            #expect(#expect(throws: Refusal.self) { try change.records(for: User(id: 1, name: "ada", created: 0)) }?.field == field)
        }
    }

    @Test func aTombstoneCoversTheEarlierInvitesOfALateNode() throws {
        var (early, late) = (Side(name: "early"), Side(name: "late"))
        try early.read("[]", ["ada": .init(ids: ["ada-1"], modified: 10), "bob": .init(ids: ["bob-1"], modified: 10)])
        for name in ["ada", "bob"] { try early.write(early.index.tombstone(name, at: 100)) }
        late.take(early.map.all)
        try late.read("[]", ["ada": .init(ids: ["ada-2"], modified: 20), "bob": .init(ids: ["bob-2"], modified: 200)])
        #expect(Set(late.index.revoked.map(\.value)) == ["ada-1", "ada-2", "bob-1"] && late["bob"]?.invites.map(\.id) == ["bob-2"])
    }

    @Test func aLineEndsItsUserOnlyIfTheCommandWroteIt() throws {
        var node = Side(name: "node")
        let files = ["ada": StoredInvites.File(ids: ["ada-1"], modified: 10)]
        for (list, isRevoked) in [("[]", false), ("- jti: ada-1", true), ("[]", false)] {
            try node.read(list, files)
            #expect(node.index.isRevoked(Revocation(.id, "ada-1")) == isRevoked && node["ada"] != nil)
        }
        try node.read("- jti: ada-1  # ends its user")
        try node.read("[]")
        #expect(node.index.isRevoked(Revocation(.id, "ada-1")) && node["ada"] == nil)
    }

    @Test func anEndingLineSparesALaterUserOfTheName() throws {
        var node = Side(name: "node")
        try node.invite("ada", id: 1)
        let line = "- jti: \"ada-1\"  # ends its user\r\n"
        try node.read(line)
        #expect(node["ada"] == nil)
        try node.invite("ada", id: 2)
        try node.read(line)
        #expect(node["ada"]?.id == 2)
    }

    @Test(arguments: ["", "  # from the cluster's records", "  # withdraw"]) func aLineLastsWhileAnyNodeListsIt(comment: String) throws {
        var (left, right) = (Side(name: "left"), Side(name: "right"))
        let entry = Revocation(.subject, "joe")
        try left.read("- sub: joe\(comment)\n")
        try right.read("- sub: joe\n")
        right.take(left.map.all)
        try right.read("[]")
        #expect(right.index.isRevoked(entry))
        try right.write(SharedLines.withdrawal(of: entry, right.index))
        #expect(!right.index.isRevoked(entry))
        // The node was only stopped.
        left.take(right.map.all)
        try left.read("- sub: joe\(comment)\n")
        #expect(left.index.isRevoked(entry))
    }

    @Test(arguments: ["", "- sub: x\n"]) func linesForAFormerRollbackRevokeNothing(own: String) throws {
        let obsolete = [
            "- jti: \"ada-1\"", "- this version ignores the settings in shared.yaml; copy them to its file and delete this line: true",
        ]
        let text = own + obsolete.map { "\($0)  # only for version 0.3.0\n" }.joined()
        let expected: [Revocation] = own.isEmpty ? [] : [Revocation(.subject, "x")]
        let parsed = try RevocationFile.parse(ConfigFile(name: "list", bytes: Array(text.utf8)))
        #expect(parsed == expected)
    }

    @Test func theLargestUserFitsIntoOneMessage() throws {
        var user = User(id: .max, name: "ada", created: 0)
        let label = String(repeating: "a", count: 60)
        let long = (100..<300).map { "\($0).\(label).\(label).\(label).\(label).test" }
        user.grants = [.hosts: long, .reach: long, .ports: (100..<300).map { "10\($0)-20000" }]
        user.invites = (0..<2_000).map { User.Invite(id: "ada-\($0)", expiry: nil, isOldKind: false) }
        var access = user.access(at: 0)
        access.withheld = Array(long.prefix(16))
        let line = UserUpdate.user(access).text
        #expect(line.utf8.count < 60_000 && UserUpdate(line) == .user(access))
    }

    @Test func aNewSupervisorReplacesAWorkersUsers() {
        var (table, ada, bob) = (UserTable(), UserAccess(id: 1, name: "ada"), UserAccess(id: 2, name: "bob"))
        (ada.invites, bob.invites) = ([11], [22])
        let changed = [UserUpdate.user(ada), .user(bob), .begin, .user(ada), .end].map { table.apply($0) }
        #expect(changed == [[11], [22], [], [], [22]])
        let found = ["ada", "bob"].map { table.access(of: TokenDigests(subject: TokenDigest.subject(Array($0.utf8)), id: 11)) }
        #expect(found == [ada, nil])
    }
}
