// What a token says (RFC 7519 section 4), read after its signature was found good. Every claim that we know must have its type,
// whether the configuration asks for it or not: a token that says something in a wrong way is refused, never read as one that
// says nothing. `docs/tokens.md` has the table of what becomes of which value.

public import PikoBase
import PikoJSON
import PikoMemory

/// The claims of a token.
public struct TokenClaims: Equatable, Sendable {
    /// Times beyond the year 9999 are errors: milliseconds in place of seconds, or numbers that don't fit.
    static let timeMax: Double = 253_402_300_799

    /// `exp`: the first second in which it is no longer good, rounded down.
    public let expiry: UInt64?
    /// `nbf`: the first second in which it is good, rounded up.
    public let notBefore: UInt64?
    /// `iat`: when it was made, rounded up.
    public let issuedAt: UInt64?
    /// `iss`
    public let issuer: [UInt8]?
    /// `sub`
    public let subject: [UInt8]?
    /// `jti`
    public let id: [UInt8]?
    /// `aud`, of one or several.
    public let audiences: [[UInt8]]?
    /// `piko.endpoints`; nil when it is absent or empty.
    public let endpoints: EndpointPermission?
    /// Whether `piko.endpoints` is `[]`. To the original Piko that means all endpoints, and to most signers none.
    public let hasEmptyEndpoints: Bool
    /// `piko.limits`; without any when it is absent.
    public let limits: QuotaLimits
    /// `piko.hosts`, `piko.ports` and `piko.max_claims`.
    public let claimable: ClaimPermission

    /// Reads the JSON text. `readsPiko`: false for another application's token, in which that claim means nothing.
    public init(_ bytes: Span<UInt8>, readsPiko: Bool = true) throws(AuthenticationError) {
        guard let claims = try? JSONValue.parse(bytes), case .object = claims else { throw .invalid(.claims) }
        expiry = try AnyCaseClaim.read("exp", in: claims) { value throws(AuthenticationError) in try Self.time(value, .down) }
        notBefore = try AnyCaseClaim.read("nbf", in: claims) { value throws(AuthenticationError) in try Self.time(value, .up) }
        issuedAt = try Self.time(claims["iat"], .up)
        issuer = try AnyCaseClaim.read("iss", in: claims, as: Self.text)
        subject = try Self.text(claims["sub"])
        id = try Self.text(claims["jti"])
        audiences = try AnyCaseClaim.read("aud", in: claims, as: Self.audiences(_:))
        let own = readsPiko ? claims : .object([])
        let listed = try AnyCaseClaim.read("piko", in: own, as: Self.endpoints(_:))
        hasEmptyEndpoints = listed == EndpointPermission(names: [])
        endpoints = hasEmptyEndpoints ? nil : listed
        limits = try own["piko"]?["limits"].map { value throws(AuthenticationError) in try QuotaLimits(claim: value) } ?? QuotaLimits()
        claimable = ClaimPermission(claim: own["piko"])
    }

    /// How many seconds the issuer's clock may be ahead. This applies to `nbf` and `iat`; `exp` is exact.
    public static let clockAheadMax: UInt64 = 60

    /// How far `nbf` or `iat` is in the future, or nil if the token may be used already.
    public func secondsUntilValid(at now: UInt64) -> UInt64? {
        let start = max(notBefore ?? 0, issuedAt ?? 0)
        return start > now + Self.clockAheadMax ? start - now : nil
    }

    /// The claims of a token that nobody has proven to be good: for whoever holds it and looks for a fault, and for nothing else.
    /// Of a whole invite, it reads the agent's token.
    public static func unproven(of text: Span<UInt8>) throws(AuthenticationError) -> TokenClaims {
        let token = text.extracting(InviteKey.agent.half(of: text))
        let compact = try CompactToken(token)
        guard let bytes = Base64.url.decode(token.extracting(compact.claims)) else { throw .invalid(.form) }
        return try TokenClaims(bytes.span)
    }

    private static func time(_ value: JSONValue?, _ rule: FloatingPointRoundingRule) throws(AuthenticationError) -> UInt64? {
        switch value {
        case nil: return nil
        case .integer(let seconds)?:
            guard seconds >= 0, Double(seconds) <= timeMax else { throw .invalid(.claimType) }
            return UInt64(seconds)
        case .number(let seconds)?:
            guard seconds >= 0, seconds <= timeMax else { throw .invalid(.claimType) }
            return UInt64(seconds.rounded(rule))
        case .null?, .bool?, .string?, .array?, .object?: throw .invalid(.claimType)
        }
    }

    private static func text(_ value: JSONValue?) throws(AuthenticationError) -> [UInt8]? {
        guard let value else { return nil }
        guard let text = value.string else { throw .invalid(.claimType) }
        return [UInt8](text.utf8)
    }

    private static func texts(_ values: [JSONValue]) throws(AuthenticationError) -> [[UInt8]] {
        var texts: [[UInt8]] = []
        texts.reserveCapacity(values.count)
        for value in values {
            guard let text = value.string else { throw .invalid(.claimType) }
            texts.append([UInt8](text.utf8))
        }
        return texts
    }

    private static func audiences(_ value: JSONValue?) throws(AuthenticationError) -> [[UInt8]]? {
        guard let value else { return nil }
        if let list = value.array { return try texts(list) }
        return try text(value).map { [$0] }
    }

    private static func endpoints(_ value: JSONValue?) throws(AuthenticationError) -> EndpointPermission? {
        guard let value else { return nil }
        guard case .object = value else { throw .invalid(.claimType) }
        return try AnyCaseClaim.read("endpoints", in: value, as: permission)
    }

    private static func permission(_ list: JSONValue) throws(AuthenticationError) -> EndpointPermission? {
        guard let names = list.array, let permission = EndpointPermission(names: try texts(names)) else { throw .invalid(.claimType) }
        return permission
    }
}
