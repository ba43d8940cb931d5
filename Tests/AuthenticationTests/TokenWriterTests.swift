// Tokens that are made here are valid for the verifier. Those with key pairs are tested with the commands
// (test_access_token_commands.py).

import PikoBase
import PikoCrypto
import PikoMemory
import Testing

@testable import PikoAuthentication

@Suite struct TokenWriterTests {
    private static let secret = Array("a secret that is long enough for this test".utf8)
    private func permission(_ token: String, _ add: (inout TokenKeys) throws -> Void, now: UInt64 = 1_000) throws -> TokenPermission {
        var keys = TokenKeys()
        try add(&keys)
        var policy = TokenPolicy()
        policy.subjectKey = [1]
        return try TokenVerifier(keys: keys, policy: policy).verify(Array(token.utf8).span, now: now)
    }

    @Test func saysWhatItWasTold() throws {
        var token = NewToken()
        token.endpoints = ["web", "team-a-*"]
        token.expiry = 2_000
        (token.subject, token.id) = ("joe", "7")
        token.limits = QuotaLimits(tunnels: 3, requestRate: 0)
        let text = token.signed(with: try SigningKey(secret: Self.secret))
        let permission = try permission(text) { try $0.add(secret: Self.secret) }
        #expect(permission.expiry == 2_000 && permission.identity.subject == "joe" && permission.identity.id == "7")
        #expect(permission.endpoints.permits(Array("team-a-1".utf8)) && !permission.endpoints.permits(Array("other".utf8)))
        #expect(permission.quotas.map(\.limits) == [QuotaLimits(tunnels: 3, requestRate: 0)])
        #expect(throws: AuthenticationError.expired) { try self.permission(text, { try $0.add(secret: Self.secret) }, now: 2_000) }
        #expect(throws: AuthenticationError.invalid(.signature)) { try self.permission(text) { try $0.add(secret: Array("another".utf8)) } }
    }

    @Test func emptyTokensPermitEverythingForever() throws {
        let text = NewToken().signed(with: try SigningKey(secret: Self.secret))
        let permission = try permission(text, { try $0.add(secret: Self.secret) }, now: 1 << 40)
        #expect(permission.expiry == nil && permission.endpoints.isUnlimited && permission.quotas.isEmpty)
    }

    @Test func base64URLComesBack() {
        for count in 0..<70 {
            let bytes = (0..<count).map { UInt8(truncatingIfNeeded: $0 * 37 + count) }
            #expect(Base64.url.decode(Base64.url.encode(bytes).span) == bytes)
        }
        #expect(NewToken.secret(of: [0xff, 0xef]) == "_-8")
    }
}
