// Users' reach to tenants and their addresses, as records that partitions and earlier programs may have left.

import PikoAuthentication
import PikoDocuments
import PikoRecords
import Testing

@testable import PikoOwners

@Suite final class TenantGrantTests {
    private var map = RecordMap()
    private var index = UserIndex(RecordMap())

    private func write(_ changes: [RecordChange]) throws {
        try map.apply(changes, as: RecordAuthor(node: "a", run: 1))
        _ = index.follow(changes.map(\.key), in: map)
    }

    /// Without the checks of a node that knows all users and tenants.
    private func invite(_ name: String, id: UInt64, reach: [String], email: String = "", tenantID: String? = nil) throws {
        let user = User(id: id, name: name, created: id)
        var change = UserChange()
        change.reach = reach
        change.email = email
        let invite = OwnerRecords.add(User.Invite(id: "\(name)-1", expiry: nil, isOldKind: false), to: id)
        try write(index.binding([OwnerRecords.create(user), invite] + change.records(for: user)) { _ in tenantID })
    }

    /// As a worker gets it.
    private func access(of id: UInt64) throws -> UserAccess {
        let access = index.access(of: try #require(index.users[id]), at: 0)
        #expect(UserUpdate(UserUpdate.user(access).text) == .user(access))
        return access
    }

    @Test func aStoredReachWithoutATenantsIDGrantsNothing() throws {
        try invite("ada", id: 1, reach: ["acme/web", "bob-db"])
        #expect(index.users[1]?.reach == ["bob-db"])
        #expect(try access(of: 1).tenantReach.grants.isEmpty)
        #expect(try access(of: 1).reachable?.permits(Array("acme/web".utf8)) == false)
    }

    @Test func aGrantNamesOneTenantAndLeavesNoRecordAfterIt() throws {
        try invite("ada", id: 1, reach: ["acme/*"], tenantID: "first")
        let reach = try access(of: 1).tenantReach
        #expect(["first", "second", ""].map { reach.permits(Array("web".utf8), ofTenant: $0) } == [true, false, false])

        try write([.end(RecordKey(StoredOwners.tenantKind, "first"))])
        #expect(index.users[1]?.reach == [])
        #expect(index.leftovers(of: 1).count == 1)
        try write(index.leftovers(of: 1))
        #expect(!index.mayHaveLeftovers(1))
    }

    @Test func anAddressOfTwoUsersCountsForNeither() throws {
        var logins = LoginTable()
        func user() -> String? { logins.user(with: "a@example.com", reaching: [0x61], tenantID: "", revoked: RevokedTokens(), now: 5) }
        try invite("ada", id: 1, reach: ["*/*"], email: "A@example.com")
        try invite("bob", id: 2, reach: [], email: "a@example.com")
        logins.insert(try access(of: 1))
        #expect(user() == "ada")
        logins.insert(try access(of: 2))
        #expect(user() == nil)
        logins.remove(try access(of: 2))
        #expect(user() == "ada")
    }

    @Test func endedSessionsOutlastTheirUserButNotTheLongestSession() throws {
        try invite("ada", id: 1, reach: [], email: "ada@example.com")
        try invite("bob", id: 2, reach: [], email: "bob@example.com")
        try write(index.tombstone("ada", at: 7_000))
        #expect(index.leftovers(of: 1).isEmpty)
        #expect(UserIndex(map).endedSessions.values.map(\.until) == [7])

        try write(index.tombstone("bob", at: 91 * 86_400_000))
        #expect(index.endedSessions.values.map(\.email) == ["bob@example.com"])
    }
}
