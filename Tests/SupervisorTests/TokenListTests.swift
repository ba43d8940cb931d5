// The bounds of the list of tokens, its stored form, and which tokens get a warning.

import PikoDocuments
import PikoJSON
import PikoRecords
import PikoTelemetry
import Testing

@testable import PikoSupervisor

@Suite struct TokenListTests {
    private static let day: UInt64 = 86_400

    private func token(
        _ id: String, of subject: String? = "billing", life: UInt64? = day, _ state: ListedToken.State = .expiring,
        change: (inout ListedToken) -> Void = { _ in }
    ) -> ListedToken {
        var token = ListedToken()
        token.id = id
        token.tenant = "acme"
        token.subject = subject
        token.expires = life.map(DateTime.init(unixSeconds:))
        token.state = state
        change(&token)
        return token
    }

    @Test func onlyTokensWithoutASuccessorAreDue() {
        let table: [(tokens: [ListedToken], due: [String])] = [
            ([token("a")], ["a"]),
            ([token("a", .valid), token("b", .revoked), token("c", .keyReplaced)], []),
            ([token("a"), token("b", life: nil, .valid)], []),
            ([token("a"), token("b", life: 2 * Self.day)], ["b"]),
            ([token("a"), token("b", life: nil, .revoked)], ["a"]),
            ([token("a"), token("b", of: "carol", life: nil, .valid)], ["a"]),
            ([token("a"), token("b", life: nil, .valid) { $0.role = .client }], ["a"]),
            ([token("a"), token("b", life: nil, .valid) { $0.endpoints = ["db"] }], ["a"]),
            ([token("a", of: nil), token("b", of: nil, life: nil, .valid)], ["a"]),
            ([token("a", life: 60)], ["a"]),
            ([token("a", life: 60), token("b", of: "carol", life: 600, .valid)], []),
        ]
        for (index, row) in table.enumerated() { #expect(TokenReminder.due(among: row.tokens).map(\.id) == row.due, "row \(index)") }
    }

    @Test func theAdviceKeepsHolderAndRestrictions() {
        let client = token("a", of: "a; b", life: 365 * Self.day) {
            $0.role = .client
            $0.endpoints = ["db-*"]
        }
        #expect(TokenReminder.renewal(of: client) == "piko tenants token acme --client --sub 'a; b' --endpoint 'db-*'")
        #expect(TokenReminder.problem(of: client).makesEvent)
        #expect(!TokenReminder.problem(of: token("a", life: 60)).makesEvent)
    }

    @Test func aFullListReusesOnlyDeadRecords() throws {
        let own = TokenRecord(token: token("a"), tenantID: "own")
        let dead = TokenRecord(token: token("a", .revoked), tenantID: "own")
        let brief = TokenRecord(token: token("a", life: 60), tenantID: "own")
        let other = TokenRecord(token: token("a", .revoked), tenantID: "other")
        let gone = TokenRecord(token: token("a"), tenantID: "gone")
        let large = TokenRecord(token: token(String(repeating: "a", count: 2_000)), tenantID: "own")
        let first = TokenIndex.Room.inPlaceOf(RecordKey(.tenantToken, "0"))
        let table: [(stored: [TokenRecord], new: TokenRecord, room: TokenIndex.Room)] = [
            ([dead], own, .free),
            ([own, own], own, .full),
            ([dead, own], own, first),
            ([brief], brief, .full),
            ([brief], own, .free),
            ([other, other, own], own, .full),
            ([gone, other, own], own, first),
            ([gone], large, .full),
        ]
        for (index, row) in table.enumerated() {
            let changes = row.stored.enumerated().map { RecordChange.set(RecordKey(.tenantToken, "\($0)"), $1.json.documentBytes) }
            var map = RecordMap()
            try map.apply(changes, as: RecordAuthor(node: "a", run: 1))
            var tokenIndex = TokenIndex()
            tokenIndex.limits = TokenIndex.Limits(perTenant: 2, shortLivedPerTenant: 1, total: 3, bytes: 2_000)
            tokenIndex.follow(changes.map(\.key), in: map)
            let room = tokenIndex.room(for: row.new, isDead: { $0.token.state == .revoked }, isGone: { $0.id == "gone" })
            #expect(room == row.room, "row \(index)")
        }
    }

    @Test func theFirstStoredFormStillReads() throws {
        let text = """
            {"jti":"0f1e","tenant":"acme","role":"client","sub":"billing","endpoints":["db"],"prefix":null,"author":"control socket",\
            "created":"2027-01-04T00:00:00Z","expires":null,"tenant_id":"9a","key_mark":"01020304"}
            """
        let json = try #require(JSONValue(document: Array(text.utf8)))
        #expect(TokenRecord(json).json == json)
    }
}
