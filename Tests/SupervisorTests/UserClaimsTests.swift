// Which agents may take over an unused claim.

import PikoBase
import PikoGossip
import PikoOwners
import PikoRecords
import Testing

@testable import PikoSupervisor

struct UserClaimsTests {
    private static let prefixes = ["", "acme/", "beta/"]

    @Test(arguments: prefixes, prefixes)
    func aClaimPassesOnlyToTheSameSubjectOfTheSameTenant(owner: String, competitor: String) {
        let rules = UserClaims(owners: UserIndex(RecordMap()))
        let claim = Claim(name: .host("shop.test"), endpoint: owner + "web", holder: 7, round: 0, granted: 0, heldUntil: 0)
        let endpoint = competitor + "next"
        #expect(rules.isOwn(claim, holder: 7, subject: 7, endpoint: endpoint) == (owner == competitor))
        #expect(!rules.isOwn(claim, holder: 8, subject: 8, endpoint: endpoint))
        #expect(!rules.isOwn(claim, holder: 7, subject: nil, endpoint: endpoint))
    }
}
