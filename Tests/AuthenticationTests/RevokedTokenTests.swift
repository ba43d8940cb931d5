// How tokens are recognised when they, or their keys, are revoked.

import PikoBase
import PikoCrypto
import Testing

@testable import PikoAuthentication

@Suite struct RevokedTokenTests {
    @Test func aTokenOfOneTenantOrOfAll() {
        let (lost, stolen) = (TokenDigest.subject(Array("lost".utf8)), TokenDigest.id(Array("stolen".utf8)))
        let revoked = RevokedTokens([RevokedToken(mark: lost, tenant: "acme"), RevokedToken(mark: stolen, tenant: "")])
        let acme = Array("acme".utf8)
        #expect(revoked.contains(TokenDigests(subject: lost), tenant: acme) && !revoked.contains(TokenDigests(subject: lost), tenant: []))
        #expect(revoked.contains(TokenDigests(id: stolen), tenant: []) && revoked.contains(TokenDigests(id: stolen), tenant: acme))
        // A `sub` is no `jti`, and nothing is known of a token without either.
        #expect(TokenDigest.subject(Array("x".utf8)) != TokenDigest.id(Array("x".utf8)))
        #expect(!revoked.contains(TokenDigests(), tenant: acme))
    }

    @Test(arguments: ["acme", "beta", "acm", "acme2", "other", ""])
    func onlyTheNamedTenantsLoseTheirTokens(tenant: String) {
        let revoked = RevokedTokens([RevokedToken(mark: 7, tenant: "acme"), RevokedToken(mark: 7, tenant: "beta")])
        let isNamed = ["acme", "beta"].contains(tenant)
        for digests in [TokenDigests(subject: 7), TokenDigests(id: 7)] {
            #expect(revoked.contains(digests, tenant: Array(tenant.utf8)) == isNamed)
        }
    }

    @Test func aTokenSaysWhomItStandsFor() throws {
        let verifier = try verifier()
        let token = Array(signed(#"{"sub":"joe","jti":"\#(String(repeating: "x", count: 200))"}"#).utf8)
        let identity = try verifier.verify(token.span, now: testNow).identity
        #expect(identity.subject == "joe" && identity.id.utf8.count == TokenIdentity.textBytesMax && identity.id.hasSuffix("x…"))
        #expect(identity.digests.subject == TokenDigest.subject(Array("joe".utf8)) && verifier.keys.contains(mark: identity.digests.key))
        let bare = Array(signed("{}").utf8)
        let nobody = try verifier.verify(bare.span, now: testNow).identity
        #expect(nobody.digests == TokenDigests(key: identity.digests.key) && nobody.subject.isEmpty && nobody.id.isEmpty)
    }

    /// The same key has the same digest, however it is written.
    @Test func keysAreKnownByWhatTheyAre() throws {
        let (x, y) = ([UInt8](repeating: 0, count: 32), [UInt8](repeating: 1, count: 32))
        #expect(try VerificationKey(secret: x).fingerprint == VerificationKey(secret: x).fingerprint)
        #expect(try VerificationKey(secret: x).fingerprint != VerificationKey(secret: y).fingerprint)
        let pem = Array(Keys.rsaPEM.utf8)
        #expect(try VerificationKey(pem: pem).fingerprint == VerificationKey(pem: Array(Keys.rsaOlderPEM.utf8)).fingerprint)
    }
}
