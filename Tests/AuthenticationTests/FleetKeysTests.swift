// Enrolment tokens, grants and proofs: what each buys, and for how long.

import PikoBase
import PikoCrypto
import Testing

@testable import PikoAuthentication

@Suite struct FleetKeysTests {
    private let now: UInt64 = 1_800_000_000
    private let device = DeviceKey(seed: Array(repeating: 1, count: 32))!
    private let old = FleetKeys(secrets: ["old"], tenant: "")!
    private let origin = NonceOrigin(node: "a.b~c", time: Instant(nanoseconds: 7))

    private func ask(
        _ keys: FleetKeys, _ credential: String, as key: DeviceKey? = nil, after seconds: UInt64 = 0, nonceAge: UInt64 = 0,
        revoked: UInt64 = 0, at tenant: String = ""
    ) throws(FleetKeys.Refusal) -> FleetKeys.Issue {
        let nonce = keys.nonce(at: now + seconds - nonceAge, from: origin)
        let proof = DeviceProof.make(key ?? device, credential: credential, nonce: nonce, id: "1", now: 0)
        let list = RevokedTokens([RevokedToken(mark: revoked, tenant: tenant)])
        return try keys.issue(credential: Array(credential.utf8), proof: Array(proof.utf8), revoked: list, now: now + seconds, life: 60)
    }

    private var enrolment: String { old.enrolmentToken(prefix: "pump", id: "one", expiry: now + 100) }

    @Test func theThumbprintIsThatOfRFC8037() throws {
        let seed = try #require(DeviceProof.decode(Array("nWGxne_9WmC6hEr0kuwsxERJxWl7MmkZcDusAxyuf2A".utf8)))
        let key = try #require(DeviceKey(seed: seed))
        #expect(DeviceProof.encode(DeviceProof.thumbprint(key.publicKey)) == "kPrK_qmxVWaYVA9wwBF6Iuo3vVzz7TxHCTwXBygrS4k")
    }

    @Test func aGrantWorksAfterAYearAndARotation() throws {
        let first = try ask(old, enrolment)
        let (grant, year) = (try #require(first.grant), UInt64(400 * 86_400))
        let rotated = try #require(FleetKeys(secrets: ["new", "old"], tenant: ""))
        #expect(throws: FleetKeys.Refusal.expired) { try ask(rotated, enrolment, after: year) }
        let second = try ask(rotated, grant, after: year)
        #expect(second.device == first.device && !second.isEnrolment)
        let new = try #require(FleetKeys(secrets: ["new"], tenant: ""))
        #expect(try ask(new, try #require(second.grant), after: year).grant == nil)
        #expect(throws: FleetKeys.Refusal.unknownCredential) { try ask(new, grant) }
    }

    @Test func refuses() throws {
        let issue = try ask(old, enrolment)
        let grant = try #require(issue.grant)
        #expect(throws: FleetKeys.Refusal.otherKey) { try ask(old, grant, as: DeviceKey(seed: Array(repeating: 2, count: 32))) }
        #expect(throws: FleetKeys.Refusal.unknownCredential) { try ask(old, issue.token) }
        #expect(throws: FleetKeys.Refusal.unknownCredential) { try ask(FleetKeys(secrets: ["old"], tenant: "acme")!, grant) }
        #expect(throws: FleetKeys.Refusal.needsNonce) { try ask(old, grant, nonceAge: FleetKeys.nonceLife + 1) }
        for credential in [grant, enrolment] {
            for mark in [TokenDigest.subject(Array(issue.device.utf8)), TokenDigest.id(Array("one".utf8))] {
                #expect(throws: FleetKeys.Refusal.revoked) { try ask(old, credential, revoked: mark) }
            }
        }
        let nonce = old.nonce(at: now, from: origin)
        let proofForAnother = DeviceProof.make(device, credential: enrolment, nonce: nonce, id: "1", now: now)
        #expect(throws: FleetKeys.Refusal.invalidProof) {
            try old.issue(credential: Array(grant.utf8), proof: Array(proofForAnother.utf8), revoked: RevokedTokens(), now: now, life: 60)
        }
    }

    /// A stored tenant's fleet also has its owner's ID, but a revocation has only the name.
    @Test(arguments: ["acme", "acme/0123abcd"]) func aRevocationHoldsAtItsOwnTenant(scope: String) throws {
        let keys = try #require(FleetKeys(secrets: ["old"], tenant: scope))
        let token = keys.enrolmentToken(prefix: "pump", id: "one", expiry: now + 100)
        let issue = try ask(keys, token)
        let grant = try #require(issue.grant)
        for credential in [grant, token] {
            for mark in [TokenDigest.subject(Array(issue.device.utf8)), TokenDigest.id(Array("one".utf8))] {
                #expect(throws: FleetKeys.Refusal.revoked) { try ask(keys, credential, revoked: mark, at: "acme") }
                #expect(try ask(keys, credential, revoked: mark, at: "beta").device == issue.device)
            }
        }
    }

    @Test func aNonceNamesItsOrigin() throws {
        #expect(try ask(old, enrolment).nonceOrigin == origin)
    }

    @Test func aLedgerRefusesWhatItCannotRemember() {
        var ledger = ProofLedger(now: Instant(nanoseconds: 10))
        func spend(_ digest: UInt64, madeAt made: UInt64, now: UInt64) -> Bool {
            ledger.spend(ProofSummary(digest: digest, time: Instant(nanoseconds: made)), now: Instant(nanoseconds: now))
        }
        #expect([9, 21, 11, 11].map { spend(0, madeAt: $0, now: 20) } == [false, false, true, false])
        let flood = 1...UInt64(3 * ProofLedger.proofsMax)
        #expect(flood.allSatisfy { spend($0, madeAt: 20 + $0, now: 20 + $0) && !spend(0, madeAt: 11, now: 20 + $0) })
        #expect(!flood.contains { spend($0, madeAt: 20 + $0, now: 1_000_000) })
    }

    @Test func warnsOfLongTokensOnly() {
        #expect([60, 3_600, 31_536_000].map(ExpiryWarning.lead) == [nil, 900, 604_800])
    }
}
