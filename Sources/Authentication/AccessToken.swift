// An access token that an issuer has made for an API behind Piko (`jwt` in docs/rules.md). It permits nothing by itself: a rule
// compares its audiences and its subject.

import PikoBase

/// The claims of such a token, once its signature was found good.
public struct AccessToken: Sendable {
    public let issuer: [UInt8]
    public let audiences: [[UInt8]]
    public let subject: [UInt8]
    /// Seconds since 1970.
    public let expiry: UInt64
    public let identity: TokenIdentity
    /// Equal for all tokens with one issuer and subject.
    public let holder: UInt64

    /// A service gets the subject in a header.
    public static let subjectBytesMax = 1_024

    /// Demands a signature of one of the keys, the exact `iss`, an `exp` and a `sub`. `now`: seconds since 1970.
    public init(verifying text: Span<UInt8>, keys: TokenKeys, issuer: [UInt8], now: UInt64) throws(AuthenticationError) {
        let (bytes, key) = try TokenVerifier(keys: keys).signedBytes(of: text)
        let claims = try TokenClaims(bytes.span, readsPiko: false)
        if claims.secondsUntilValid(at: now) != nil { throw .invalid(.notYet) }
        guard claims.issuer == issuer else { throw .invalid(.issuer) }
        guard let expiry = claims.expiry, let subject = claims.subject else { throw .invalid(.claimType) }
        guard (1...Self.subjectBytesMax).contains(subject.count) else { throw .invalid(.claimType) }
        guard now < expiry else { throw .expired }
        let identity = TokenIdentity(claims, key: key)
        self.issuer = issuer
        self.subject = subject
        self.expiry = expiry
        self.identity = identity
        audiences = claims.audiences ?? []
        holder = identity.digests.subject ^ TokenDigest.issuer(issuer)
    }
}
