// The claims of an old backup get their time again, but take no name from a later owner.

import PikoBase
import PikoGossip
import PikoOwners
import Testing

@Suite struct RestoredClaimTests {
    private static let day: UInt64 = 86_400

    /// The book of a node that restores a backup of day 10 on that day.
    private func book(restoring line: String, onDay today: UInt64) throws -> ClaimBook {
        let file = Array("\(ClaimFile.header)\n\(line)\n".utf8)
        let now = today * Self.day
        var book = ClaimBook()
        book.merge(try #require(Claim(text: line)), now: now * 1_000)
        let restored = ClaimFile.restoring(file, backupTime: 10 * Self.day, now: now).flatMap(ClaimFile.parse)
        book.restore(restored?.claims ?? [], now: now * 1_000)
        return book
    }

    @Test(arguments: [11, 400] as [UInt64]) func aHeldClaimKeepsTheTimeThatItHadLeft(today: UInt64) throws {
        let book = try book(restoring: "shop.test ada 1 3 5 \(13 * Self.day) h", onDay: today)
        let end: UInt64 = (today + 3) * Self.day
        #expect(book.records.values.map(\.heldUntil) == [end])
    }

    @Test func releasedAndExpiredClaimsStayAway() throws {
        for end in ["\(13 * Self.day) r", "\(9 * Self.day) h"] {
            #expect(try book(restoring: "shop.test ada 1 3 5 \(end)", onDay: 30).records.isEmpty)
        }
    }

    @Test func aClusterThatAnswersLateKeepsItsNewOwner() throws {
        var book = try book(restoring: "shop.test ada 1 3 5 \(13 * Self.day) h", onDay: 30)
        let later = try #require(Claim(text: "shop.test eve 2 0 \(29_000 * Self.day) \(36 * Self.day) h"))
        book.merge(later, now: 31_000 * Self.day)
        #expect(book[later.name] == later)
    }
}
