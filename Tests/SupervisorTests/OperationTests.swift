// The table of operations with stores in memory and a clock that the test sets.

import PikoControl
import PikoDocuments
import PikoHelperJobs
import PikoJSON
import PikoOwners
import PikoRecords
import Testing

@testable import PikoFeatureSeam
@testable import PikoSupervisor

/// A node's records, users and audit log.
private final class MemoryNode: RecordKeeping, UserStore {
    var now = UnixTime(seconds: 1_000)
    var outcome = WriteOutcome()
    private(set) var audited: [AuditEntry] = []
    private var map = RecordMap()

    var keys: AdminKeys { AdminKeys(store: self) { _ in } }
    var table: OperationTable {
        OperationTable(
            operations: keys.operations + UserOperations(store: self).operations, clock: { self.now },
            audit: { entry, _ in self.audited.append(entry) })
    }

    func call(_ method: String, _ path: String, _ body: String = "", as role: APICall.Role = .controlSocket) throws -> Reply {
        var call = APICall(method: method, target: APICall.root + path)
        call.body = Array(body.utf8)
        var reply: Reply?
        table.answer(call, from: Caller(role: role)) { reply = $0 }
        return try #require(reply)
    }

    func value(_ key: RecordKey) -> [UInt8]? { map.value(key) }
    func records(of kind: RecordKind) -> [Record] { map.records(of: kind) }

    func write(_ changes: [RecordChange], isBestEffort: Bool = false, done: @escaping (WriteOutcome) -> Void) {
        #expect(throws: Never.self) { try self.map.apply(changes, as: RecordAuthor(node: "a", run: 1)) }
        done(outcome)
    }

    var users: SortedList<User> { SortedList(UserIndex(map).users.values, key: \.listKey) }
    func user(named name: String) -> User? { UserIndex(map).users(named: name).first }
    func hasRevokedUser(named name: String) -> Bool { UserIndex(map).tombstones[name] != nil }
    func status(of user: User) -> UserStatus { UserStatus(user: user, blocked: nil, online: [], lastSeen: nil) }
    func rules(admitting user: User) -> [String] { [] }
    func end(_ name: String, _ done: @escaping (WriteOutcome) -> Void) { write(UserIndex(map).tombstone(name, at: 1), done: done) }

    func change(_ name: String, _ change: UserChange, _ done: @escaping (WriteOutcome) -> Void) throws(Refusal) {
        let user = user(named: name) ?? User(id: 1, name: name, created: 1)
        write(try change.records(for: user) + [OwnerRecords.create(user)], done: done)
    }

    func add(_ name: String, _ change: UserChange, _ done: @escaping (WriteOutcome) -> Void) throws(Refusal) {
        try self.change(name, change, done)
    }

    func check(_ name: String, _ change: UserChange) {}

    func reset(_ order: InviteOrder, _ done: @escaping (NewInvite, WriteOutcome) -> Void) throws(Refusal) {
        throw Refusal(.conflict, "this store keeps no invites")
    }

    func invite(_ order: InviteOrder, _ change: UserChange, _ done: @escaping (NewInvite, WriteOutcome) -> Void) throws(Refusal) {
        try self.change(order.name, change) { done(NewInvite(id: order.id, token: "t", line: "", expiry: nil), $0) }
    }
}

@Suite struct OperationTests {
    @Test func anAdminKeyEndsWithItsLifetime() throws {
        let node = MemoryNode()
        let key = NewAdminKey(try node.call("POST", "admin-keys/a", #"{"expires_in":60}"#).body).key
        #expect(node.keys.author(of: key, at: node.now + .seconds(59)) != nil)
        node.now = node.now + .seconds(60)
        #expect(node.keys.author(of: key, at: node.now) == nil)
        #expect(try node.call("DELETE", "admin-keys/a").status == 404)
    }

    @Test(arguments: [
        (#"{"hosts":"a"}"#, "hosts"), (#"{"reach":[1]}"#, "reach"), (#"{"max_endpoints":1.5}"#, "max_endpoints"),
        (#"{"note":"\n"}"#, "note"), (#"{"suspended":null}"#, "suspended"), (#"{"expires":1}"#, "expires"),
    ])
    func badInputNamesItsFieldAndLeavesNoTrace(body: String, field: String) throws {
        let node = MemoryNode()
        let reply = try node.call("PUT", "users/ada", body)
        #expect(reply.status == 400)
        #expect(ErrorDocument(reply.body).field == field)
        #expect(node.user(named: "ada") == nil && node.audited.isEmpty)
    }

    @Test(
        arguments: [
            ([:], ["a", "ab"], 5, "ab"), (["after": "ab"], ["b", "bb"], 5, "bb"), (["after": "aa"], ["ab", "b"], 5, "b"),
            (["after": "b"], ["bb", "c"], 5, nil), (["after": "c"], [], 5, nil), (["search": "B", "after": "ab"], ["b", "bb"], 3, nil),
        ] as [([String: String], [String], Int, String?)])
    func aPageOfASortedListFollowsItsCursor(parameters: [String: String], names: [String], total: Int, next: String?) throws {
        let query = try ListQuery(parameters.merging(["limit": "2"]) { own, _ in own })
        var examined = 0
        func isWanted(_ name: String) -> Bool {
            examined += 1
            return query.matches([name])
        }
        let page = query.page(SortedList(["c", "ab", "b", "a", "bb"]) { $0 }, where: isWanted) { name -> UserDocument? in
            var document = UserDocument()
            document.stored.name = name
            return document
        }
        #expect(page.items.map(\.stored.name) == names)
        #expect(page.total == total && page.next == next)
        #expect(examined == (query.search.isEmpty ? 0 : 5))
    }

    @Test func aChangeThatANodeLacksIsStillAudited() throws {
        let node = MemoryNode()
        node.outcome.lacking = ["b": "timeout"]
        #expect(try node.call("PUT", "users/ada", "{}", as: .reader).status == 403)
        #expect(try node.call("PUT", "users/ada", "{}", as: .admin).status == 202)
        #expect(node.audited.map { "\($0.action) \($0.object)" } == ["user.put ada"])
    }

    @Test func anAnswerOfAnotherVersionIsReadAsFarAsItIsKnown() throws {
        let json = try #require(JSONValue(document: Array(#"{"name":"ada","state":"later","later":1,"reach":["db"]}"#.utf8)))
        let user = UserDocument(json)
        #expect(user.stored.name == "ada")
        #expect(user.stored.settings.reach == ["db"])
    }
}
