// Why somebody is not let in. Clients are told one of a few texts (`docs/tokens.md`), which are those of Piko v0.9; what exactly
// was wrong with a token is for the log of who runs the node, not for who sent the token.

public import PikoBase

/// Why a request is refused.
public enum AuthenticationError: Error, Equatable, Sendable {
    /// It has no token.
    case missingAuthorization
    /// It has a field for the token with something else in it, or several.
    case invalidAuthorization
    /// It has credentials that are no bearer token.
    case unsupportedType
    /// It has a token that proves nothing.
    case invalid(TokenProblem)
    /// It has a token that was good once.
    case expired
    /// It names no tenant that there is.
    case unknownTenant
    /// It has a good token, for something else.
    case notPermitted
    /// It has a good token of a suspended user.
    case suspended

    /// What the client is told, with status 401.
    public var text: StaticString {
        switch self {
        case .missingAuthorization: "missing authorization"
        case .invalidAuthorization: "invalid authorization"
        case .unsupportedType: "unsupported auth type"
        case .invalid: "invalid token"
        case .expired: "expired token"
        case .unknownTenant: "unknown tenant"
        case .notPermitted: "endpoint not permitted"
        case .suspended: "user suspended"
        }
    }

    /// For `x-piko-hint`. A token counts as revoked only after its signature was found good, so strangers learn nothing.
    public var hint: StaticString? {
        switch self {
        case .invalid(.revoked): "the token is revoked"
        case .invalid(.noUser): "this node has no record of the invite"
        case .invalid(.blockedUser): "another owner has the user's name"
        default: nil
        }
    }

    /// The cause for logs and metrics.
    public var cause: FailureCause {
        switch self {
        case .missingAuthorization: .tokenMissing
        case .invalidAuthorization, .unsupportedType, .invalid(.claimSpellings): .tokenMalformed
        case .expired: .tokenExpired
        case .unknownTenant: .unknownTenant
        case .notPermitted, .invalid(.noEndpoints), .invalid(.noReach): .tokenEndpoint
        case .invalid(.tooLarge), .invalid(.form), .invalid(.header), .invalid(.critical), .invalid(.claims), .invalid(.claimType): .tokenMalformed
        case .invalid(.algorithm), .invalid(.noKey), .invalid(.needsIdentifier): .tokenUnknownKey
        case .invalid(.signature): .tokenSignature
        case .invalid(.notYet): .tokenNotYetValid
        case .invalid(.issuer): .tokenIssuer
        case .invalid(.audience): .tokenAudience
        case .invalid(.revoked), .invalid(.noUser), .invalid(.blockedUser), .suspended: .tokenRevoked
        }
    }

    /// What the log says: the same, or which problem the token has.
    public var detail: String {
        if case .invalid(let problem) = self { problem.rawValue } else { "\(text)" }
    }
}

/// What is wrong with a token.
public enum TokenProblem: String, Equatable, Sendable, CaseIterable {
    case tooLarge = "token too large"
    case form = "not of the form header.claims.signature"
    case header = "its header is not a valid JSON object"
    case algorithm = "its algorithm is not supported"
    case critical = "its header requires an unsupported extension"
    case noKey = "no key matches its algorithm and key ID"
    case needsIdentifier = "it has no key ID, and too many keys match"
    case signature = "its signature is not valid"
    case claims = "its payload holds no JSON object"
    case claimType = "a claim has a wrong type or an impossible value"
    case claimSpellings = "two claims whose names differ only in case have different values"
    case notYet = "it is not valid yet"
    case issuer = "another issuer"
    case audience = "another audience"
    case noEndpoints = "it names no endpoints"
    case noReach = "its user may not reach this endpoint of the tenant"
    case revoked = "it is revoked"
    case noUser = "this node has no record of the invite"
    case blockedUser = "another owner has its user's name"
}
