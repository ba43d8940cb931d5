// The whole check of a token: form, key, signature, claims, in this order, so that nothing but the header is read before the
// signature was found good. The time comes in, the permission comes out; no clock and no socket.

public import PikoBase
import PikoCrypto
import PikoMemory

/// What the configuration of a port asks of tokens.
public struct TokenPolicy: Equatable, Sendable {
    /// One of `aud` must be this; nil: not looked at.
    public var audience: [UInt8]?
    /// `iss` must be this; nil: not looked at.
    public var issuer: [UInt8]?
    /// A token that names no endpoints is for none, and not for all.
    public var requiresEndpoints = false
    /// `"endpoints": []` makes a token invalid. Otherwise it counts as a missing claim.
    public var refusesEmptyEndpoints = false
    /// Which port it is, so that what a subject uses of one is not taken for its use of another.
    public var port: UInt8 = 0
    /// What subjects of quotas are told apart with; secret.
    public var subjectKey: [UInt8] = []
    /// The tenant whose keys they are; empty: none.
    public var tenant: [UInt8] = []
    /// The longest token.
    public var bytesMax = CompactToken.bytesMax

    public init() {}
}

/// What a good token permits, and how long.
public struct TokenPermission: Equatable, Sendable {
    /// When it ends: seconds since 1970; nil: never.
    public var expiry: UInt64?
    public var endpoints: EndpointPermission
    /// The tenant whose keys it was checked with; empty: none.
    public var tenant: [UInt8]
    /// Whom the token stands for.
    public var identity = TokenIdentity()
    /// What each use of it draws from, and how much that may be; at most `Quota.countMax`. Most tokens have none.
    public var quotas: [Quota] = []
    /// The hosts and ports that its agent may claim.
    public var claims = ClaimPermission()
    /// Whether it is a user's, so that the user's record has set what it permits.
    public var isInvite = false
    /// What a user's client may reach besides `endpoints`.
    public var tenantReach = TenantReach()

    public init(expiry: UInt64?, endpoints: EndpointPermission, tenant: [UInt8] = []) {
        self.expiry = expiry
        self.endpoints = endpoints
        self.tenant = tenant
    }

    /// Whether its time is over.
    public func hasExpired(at now: UInt64) -> Bool { expiry.map { $0 <= now } ?? false }
}

/// Checks tokens.
public struct TokenVerifier: Sendable {
    public var keys: TokenKeys
    public var policy: TokenPolicy

    public init(keys: TokenKeys, policy: TokenPolicy = TokenPolicy()) {
        self.keys = keys
        self.policy = policy
    }

    /// What the token permits. `now`: seconds since 1970.
    public func verify(_ text: Span<UInt8>, now: UInt64) throws(AuthenticationError) -> TokenPermission {
        let (bytes, key) = try signedBytes(of: text)
        let claims = try TokenClaims(bytes.span)
        if claims.secondsUntilValid(at: now) != nil { throw .invalid(.notYet) }
        if let issuer = policy.issuer, claims.issuer != issuer { throw .invalid(.issuer) }
        if let audience = policy.audience, !(claims.audiences ?? []).contains(audience) { throw .invalid(.audience) }
        guard claims.endpoints != nil || !policy.requiresEndpoints else { throw .invalid(.noEndpoints) }
        if claims.hasEmptyEndpoints, policy.refusesEmptyEndpoints { throw .invalid(.noEndpoints) }
        var permission = TokenPermission(expiry: claims.expiry, endpoints: claims.endpoints ?? .any, tenant: policy.tenant)
        guard !permission.hasExpired(at: now) else { throw .expired }
        permission.identity = TokenIdentity(claims, key: key)
        permission.quotas = try quotas(claims, of: text, tenant: permission.tenant)
        if !claims.claimable.scope.isEmpty {
            permission.claims = claims.claimable
            permission.claims.holder = TokenDigest.subject(claims.subject ?? bytes)
        }
        return permission
    }

    /// What the token's limits are counted for.
    private func quotas(_ claims: TokenClaims, of text: Span<UInt8>, tenant: [UInt8]) throws(AuthenticationError) -> [Quota] {
        guard !claims.limits.isNone else { return [] }
        let subjects = TokenSubject(key: policy.subjectKey)
        guard let subject = claims.subject else {
            let signed = text.extracting(0..<(try CompactToken(text, bytesMax: policy.bytesMax).signedCount))
            return [Quota(subject: subjects.token(signed, tenant: tenant, port: policy.port), limits: claims.limits)]
        }
        let named = subjects.named(subject, issuer: claims.issuer, tenant: tenant, port: policy.port)
        return [Quota(subject: named, limits: claims.limits)]
    }

    /// What was signed, decoded, and the key whose signature it has.
    func signedBytes(of text: Span<UInt8>) throws(AuthenticationError) -> ([UInt8], TokenKey) {
        let token = try CompactToken(text, bytesMax: policy.bytesMax)
        let candidates = try keys.candidates(for: token)
        guard let signature = Base64.url.decode(text.extracting(token.signature)) else { throw .invalid(.form) }
        guard let key = Self.signer(of: text.extracting(0..<token.signedCount), signature, by: token.algorithm, candidates) else {
            throw .invalid(.signature)
        }
        guard let bytes = Base64.url.decode(text.extracting(token.claims)) else { throw .invalid(.form) }
        return (bytes, key)
    }

    private static func signer(
        of message: Span<UInt8>, _ signature: [UInt8], by algorithm: SignatureAlgorithm, _ candidates: [TokenKey]
    ) -> TokenKey? {
        for candidate in candidates where candidate.key.isValid(signature, by: algorithm, for: message) { return candidate }
        return nil
    }
}
