// The decisions about claims, as tables.

import PikoBase
import PikoGossip
import Testing

private struct Rules: ClaimRules {
    var countMax = 100
    func objection(to name: ClaimName, of endpoint: String, isNew: Bool) -> ClaimRefusal.Reason? { name == .port(80) ? .notOffered : nil }
    func ports(of endpoint: String) -> [ClosedRange<UInt16>] { [100...102] }
    func countMax(of endpoint: String) -> Int { countMax }
}

private let start: UInt64 = 1_800_000_000_000
private let day: UInt64 = 86_400_000
private let shop = ClaimName.host("shop.example.com")

extension ClaimIndex {
    /// The granted names, or the reason for the refusal.
    fileprivate mutating func claim(
        _ offer: String, _ endpoint: String, holder: UInt64 = 1, countMax: Int = 10, rules: Rules = Rules(),
        blocker: ClaimRefusal.Reason? = nil, now: UInt64 = start
    ) -> String {
        let request = TunnelOffer(EndpointOffer(offer)!, holder: holder, countMax: countMax, ports: [1...65_535])
        do {
            let claims = try decide(request, of: endpoint, rules: rules, blocker: blocker, now: now)
            for claim in claims { merge(claim, now: now) }
            return claims.map(\.name.text).joined(separator: " ")
        } catch {
            return "\(error.reason)"
        }
    }
}

private func claim(_ endpoint: String, round: UInt32 = 0, granted: UInt64 = 5, until: UInt64 = 9, isReleased: Bool = false) -> Claim {
    var claim = Claim(name: shop, endpoint: endpoint, holder: 1, round: round, granted: granted, heldUntil: until)
    claim.isReleased = isReleased
    return claim
}

@Suite struct ClaimTests {
    @Test(arguments: [
        (claim("b", granted: 4), claim("a"), claim("b", granted: 4)),
        (claim("b"), claim("a"), claim("a")),
        (claim("b", round: 1, granted: 8), claim("a", isReleased: true), claim("b", round: 1, granted: 8)),
        (claim("a", until: 20), claim("a", isReleased: true), claim("a", until: 20, isReleased: true)),
    ])
    func merging(_ one: Claim, _ other: Claim, _ winner: Claim) {
        #expect(one.merged(with: other) == winner && other.merged(with: one) == winner && winner.merged(with: one) == winner)
    }

    @Test func theTextIsFixedAndFitsIntoGossip() {
        #expect(GossipNote.claim(claim("acme/web")).text == "//l shop.example.com acme/web 1 0 5 9 h")
        let endpoint = String(repeating: "e", count: Claim.namesBytesMax - shop.text.count)
        let longest = Claim(name: shop, endpoint: endpoint, holder: .max, round: .max, granted: 9_999_999_999_999, heldUntil: 9_999_999_999)
        let notes: [GossipNote] = [.claim(longest), .fact(.use(.port(22))), .fact(.kind(ExactName("\u{301}a"), .tls))]
        for note in notes { #expect(GossipNote(note.text) == note && note.text.utf8.count <= GossipLimits.textBytesMax) }
        for text in ["web", "//", "//l", "//l a.b e 1 0 5 9 x", "//l a.b e\n 1 0 5 9 h", "//use *", "//new web"] {
            #expect(GossipNote(text) == nil)
        }
    }

    @Test func anOfferIsGrantedWholeOrNotAtAll() {
        var index = ClaimIndex()
        #expect(index.claim("host=shop.example.com", "a") == "shop.example.com")
        #expect(index.claim("host=new.example.com,host=SHOP.example.com", "b") == "taken")
        #expect(index.claim("host=new.example.com,port=80", "b") == "notOffered")
        #expect(index.claim("host=new.example.com", String(repeating: "e", count: 200)) == "tooLong")
        #expect(index.records.count == 1)
    }

    @Test func aBlockerStopsOnlyNewClaims() {
        var index = ClaimIndex()
        let port = index.claim("port=any", "a")
        #expect(index.claim("port=any", "a", countMax: 0, blocker: .joining) == port)
        #expect(index.claim("port=any", "b", blocker: .joining) == "joining")
    }

    @Test func anyPortIsSteadyAndRunsOut() {
        var (index, other) = (ClaimIndex(), ClaimIndex())
        let ports = ["a", "b", "c"].map { index.claim("port=any", $0) }
        #expect(Set(ports) == ["100", "101", "102"] && other.claim("port=any", "a") == ports[0])
        #expect(index.claim("port=any", "b", now: start + day) == ports[1])
        #expect(index.claim("port=any", "d") == "noFreePort")
    }

    @Test func limits() {
        var index = ClaimIndex(countMax: 4)
        #expect(index.claim("host=a.b,host=b.b,host=c.b", "t/a", countMax: 2) == "tokenLimit")
        #expect(index.claim("host=a.b,host=b.b", "t/a", countMax: 2) == "a.b b.b")
        #expect(index.claim("host=c.b", "t/b", countMax: 2) == "tokenLimit")
        #expect(index.claim("host=c.b", "t/b", holder: 2, rules: Rules(countMax: 2)) == "tenantLimit")
        #expect(index.claim("host=c.b", "u/b", countMax: 2) == "c.b")
        _ = index.release(.host("a.b"), now: start)
        #expect(index.claim("host=d.b", "t/b", countMax: 2) == "d.b")
        #expect(index.claim("host=e.b", "v/b") == "e.b")
        #expect(index.claim("host=f.b", "v/b") == "full")
    }

    /// Each limit is 3 in turn, and the others are far away.
    @Test(arguments: ["tokenLimit", "tenantLimit", "full"], [[4], [2, 2], [1, 3], [3, 1], [1, 1, 1, 1]])
    func aLimitHoldsInOneOfferAndInPieces(limit: String, pieces: [Int]) {
        var index = ClaimIndex(countMax: limit == "full" ? 3 : 100)
        let rules = Rules(countMax: limit == "tenantLimit" ? 3 : 100)
        var answers: [String] = []
        for (piece, size) in pieces.enumerated() {
            let hosts = (0..<size).map { "host=h\(piece)-\($0).b" }.joined(separator: ",")
            answers.append(index.claim(hosts, "t/e\(piece)", countMax: limit == "tokenLimit" ? 3 : 100, rules: rules))
        }
        #expect(answers.firstIndex(of: limit) == pieces.count - 1)
        #expect(index.records.count == pieces.dropLast().reduce(0, +))
    }

    @Test func releasedNamesGiveWayToNewOnes() {
        var index = ClaimIndex(countMax: 4)
        _ = index.claim("host=shop.example.com", "a")
        for number in 0..<50 {
            _ = index.claim("host=pr\(number).b", "t/a", now: start + UInt64(number))
            let released = index.release(.host("pr\(number).b"), now: start + UInt64(number))
            #expect(released != nil)
        }
        #expect(index.records.count == 8)
        #expect(index[shop] != nil && index.records[.host("pr48.b")] != nil)
    }

    @Test func aNameIsHeldForSevenDaysAfterItsLastUse() {
        var index = ClaimIndex()
        _ = index.claim("host=shop.example.com", "a")
        let first = index.records[shop]!
        index.renew(shop, now: start + 60_000)
        #expect(index.takeChanges().count == 1)
        index.renew(shop, now: start + 3 * day)
        index.expire(now: start + 10 * day)
        #expect(index.claim("host=shop.example.com", "b", now: start + 10 * day) == "taken")
        index.expire(now: start + 10 * day + 3_600_000)
        #expect(index.claim("host=shop.example.com", "b", now: start + 11 * day) == "shop.example.com")
        index.merge(first, now: start + 11 * day)
        #expect(index[shop]?.endpoint.text == "b")
    }

    @Test func anOldCopyDoesNotUndoARelease() {
        var index = ClaimIndex()
        _ = index.claim("host=shop.example.com", "a")
        let first = index.records[shop]!
        #expect(index.release(shop, now: start + day) == first)
        index.merge(first, now: start + day)
        #expect(index[shop] == nil && index.takeChanges().map(\.isLoss) == [false, true])
        _ = index.claim("host=shop.example.com", "b", now: start + 2 * day)
        index.merge(first, now: start + 2 * day)
        #expect(index[shop]?.endpoint.text == "b")
    }
}
