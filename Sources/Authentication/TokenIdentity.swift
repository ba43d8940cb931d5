// Whom a token stands for: as digests for the list of revoked tokens, and as text for logs.

public import PikoBase
import PikoCrypto
import PikoText

/// Whom a token stands for.
public struct TokenIdentity: Equatable, Sendable {
    public var digests: TokenDigests
    /// `sub` and `jti`, shortened; empty: the token has none.
    public var subject: String
    public var id: String
    /// The demands of a `TokenPolicy` that the token meets.
    package var terms = TokenTerms()
    /// Its `iat`, in seconds since 1970; 0 if that is unknown.
    package var issuedAt: UInt32 = 0

    /// Bytes of either text.
    public static let textBytesMax = 128

    public init(digests: TokenDigests = TokenDigests(), subject: String = "", id: String = "") {
        self.digests = digests
        self.subject = subject
        self.id = id
    }

    init(_ claims: TokenClaims, key: TokenKey) {
        digests = TokenDigests(
            key: key.mark, subject: claims.subject.map(TokenDigest.subject) ?? 0, id: claims.id.map(TokenDigest.id) ?? 0)
        subject = Self.text(claims.subject)
        id = Self.text(claims.id)
        issuedAt = UInt32(clamping: claims.issuedAt ?? 0)
        terms = TokenTerms(issuer: claims.issuer, audiences: claims.audiences ?? [], namesEndpoints: claims.endpoints != nil)
    }

    private static func text(_ claim: [UInt8]?) -> String {
        guard let claim else { return "" }
        if claim.count <= textBytesMax { return String(decoding: claim, as: UTF8.self) }
        var end = textBytesMax - 3
        while end > 0, claim[end] & 0xC0 == 0x80 { end -= 1 }
        return String(decoding: claim[..<end], as: UTF8.self) + "…"
    }
}

/// Digests of parts of tokens. They are the same at every node, and never 0.
public enum TokenDigest {
    private static let code = MessageAuthentication(key: Array("piko: part of a token".utf8))

    /// Of a `sub`.
    public static func subject(_ value: [UInt8]) -> UInt64 { digest(1, value) }

    /// Of a `sub` that is an email address, whatever its case. Only visitors have this digest, so tokens still match exactly.
    public static func address(_ value: [UInt8]) -> UInt64? {
        value.contains(UInt8(ascii: "@")) ? digest(5, ASCII.lowercased(value)) : nil
    }

    /// The digests by which a revocation or `disconnect` looks for a `sub`. A visitor also has `subject` of the address in lower case.
    public static func sought(subject value: [UInt8]) -> [UInt64] {
        guard value.contains(where: { $0 &- 0x41 < 26 }), let address = address(value) else { return [subject(value)] }
        return [subject(value), address]
    }

    /// Of a `jti`.
    public static func id(_ value: [UInt8]) -> UInt64 { digest(2, value) }

    /// Of an `iss`.
    static func issuer(_ value: [UInt8]) -> UInt64 { digest(6, value) }

    /// Of one `aud`.
    static func audience(_ value: [UInt8]) -> UInt64 { digest(7, value) }

    /// Of a key.
    static func key(_ key: VerificationKey) -> UInt64 { digest(3, key.fingerprint) }

    /// Of an endpoint's name.
    public static func endpoint(_ name: [UInt8]) -> UInt64 { digest(4, name) }

    private static func digest(_ kind: UInt8, _ value: [UInt8]) -> UInt64 {
        max(code.code(for: ([kind] + value).span).prefix(8).reduce(0) { $0 << 8 | UInt64($1) }, 1)
    }
}
