// The claims of an old backup get their time again, but take no name from a later owner.

import PikoBase
import PikoGossip
import PikoOwners
import Testing

@Suite struct RestoredClaimTests {
    private static let day: UInt64 = 86_400

    /// The index of a node that restores a backup of day 10 on that day.
    private func index(restoring line: String, onDay today: UInt64) throws -> ClaimIndex {
        let file = Array("\(ClaimFile.header)\n\(line)\n".utf8)
        let now = today * Self.day
        var index = ClaimIndex()
        index.merge(try #require(Claim(text: line)), now: now * 1_000)
        let restored = ClaimFile.restoring(file, backupTime: 10 * Self.day, now: now).flatMap(ClaimFile.parse)
        index.restore(restored?.claims ?? [], now: now * 1_000)
        return index
    }

    @Test(arguments: [11, 400] as [UInt64]) func aHeldClaimKeepsTheTimeThatItHadLeft(today: UInt64) throws {
        let index = try index(restoring: "shop.test ada 1 3 5 \(13 * Self.day) h", onDay: today)
        let end: UInt64 = (today + 3) * Self.day
        #expect(index.records.values.map(\.heldUntil) == [end])
    }

    @Test func releasedAndExpiredClaimsStayAway() throws {
        for end in ["\(13 * Self.day) r", "\(9 * Self.day) h"] {
            #expect(try index(restoring: "shop.test ada 1 3 5 \(end)", onDay: 30).records.isEmpty)
        }
    }

    @Test func aClusterThatAnswersLateKeepsItsNewOwner() throws {
        var index = try index(restoring: "shop.test ada 1 3 5 \(13 * Self.day) h", onDay: 30)
        let later = try #require(Claim(text: "shop.test eve 2 0 \(29_000 * Self.day) \(36 * Self.day) h"))
        index.merge(later, now: 31_000 * Self.day)
        #expect(index[later.name] == later)
    }
}
