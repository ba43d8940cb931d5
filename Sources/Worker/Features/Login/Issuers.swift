// The entries of `proxy.issuers` at a worker: their keys, and the access tokens that those have verified (docs/rules.md).

import PikoAuthentication
import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoText
import PikoWire

/// An access token whose signature was found good, with what its next requests would work out again.
final class CheckedToken {
    let claims: AccessToken
    /// Its `sub`, as the value of a header.
    let encodedSubject: [UInt8]
    /// The last rule that has admitted it.
    weak var admittingRule: PreparedRule?
    /// The `Authentications.keysVersion` at which `TokenGuard` found that it opens no port.
    var harmlessAt: Int?
    /// The whole value of `Authorization`.
    fileprivate let field: [UInt8]

    fileprivate init(_ claims: AccessToken, field: [UInt8]) {
        self.claims = claims
        self.field = field
        encodedSubject = Array(PercentText.encode(subject: claims.subject).utf8)
    }

    fileprivate func hasField(_ other: Span<UInt8>) -> Bool {
        let own = field
        return areEqual(own.span, other)
    }
}

/// One issuer.
final class Issuer {
    /// The `iss` of its tokens.
    let name: [UInt8]
    /// Takes the keys from the supervisor, and asks for a missing one.
    let keys: PortAuthentication
    /// By the end of their signatures, because a hash of the whole token would cost more than all other checks of a request.
    private var known: [UInt64: CheckedToken] = [:]
    private var knownVersion = 0

    private static let knownMax = 2_048
    private static let knownBytesMax = 4_096

    init(id: String, auth: AuthConfig) {
        name = Array(auth.issuer.utf8)
        keys = PortAuthentication(.proxy, tenant: TokenPort(issuer: id).tenant, auth, subjectKey: [])
    }

    /// The token in the request's `Authorization`. The parser refuses a second such field. `now`: seconds since 1970.
    func token(in head: borrowing Head, _ bytes: Span<UInt8>, now: UInt64) throws(AuthenticationError) -> CheckedToken {
        guard let place = head.firstValue(of: .authorization) else { throw .missingAuthorization }
        let field = bytes.extracting(place)
        if knownVersion != keys.version {
            known = [:]
            knownVersion = keys.version
        }
        var end: UInt64 = 0
        for index in field.indices.suffix(8) { end = end << 8 | UInt64(field[index]) }
        if let token = known[end], token.hasField(field) {
            guard now < token.claims.expiry else { throw .expired }
            return token
        }
        let text = field.extracting(try BearerToken.token(in: field))
        let claims = try AccessToken(verifying: text, keys: keys.current, issuer: name, now: now)
        let token = CheckedToken(claims, field: [UInt8](copying: field))
        if known.count >= Self.knownMax { known = [:] }
        if field.count <= Self.knownBytesMax { known[end] = token }
        return token
    }
}

/// Applies the `jwt` of an endpoint's rules to one request.
enum AccessTokenCheck {
    private static let unavailable = HTTPError(
        status: 503, reason: "the issuer's keys are not available", cause: .authUnavailable,
        hint: "check proxy.issuers, and the server's log for the key set")
    private static let unlisted = HTTPError(status: 403, reason: "subject not allowed", cause: .tokenEndpoint)

    /// Notes the token in the visit. In a rule with a login, a visitor without a good token is left to that login.
    static func run(_ visit: Visit, _ head: borrowing Head, _ bytes: Span<UInt8>, at endpoint: Endpoint, _ all: Authentications)
        throws(HTTPError)
    {
        for rule in visit.policy.rules where rule.hasJWT {
            if rule.hasLogin, !head.contains(.authorization) { continue }
            do throws(HTTPError) {
                let token = try token(for: rule, head, bytes, at: endpoint, all)
                let isAdmitted = rule.admits(token)
                // The log names the subject of a refused token too.
                if isAdmitted || !rule.hasLogin { visit.accessToken = token }
                guard isAdmitted else { throw unlisted }
                if rule.hasLogin { visit.skippedLogins.append(rule) }
            } catch {
                if !rule.hasLogin { throw error }
            }
        }
    }

    private static func token(
        for rule: PreparedRule, _ head: borrowing Head, _ bytes: Span<UInt8>, at endpoint: Endpoint, _ all: Authentications
    ) throws(HTTPError) -> CheckedToken {
        guard let issuer = all.visitors.issuer(of: rule), !issuer.keys.current.isEmpty else { throw unavailable }
        do throws(AuthenticationError) {
            let token = try issuer.token(in: head, bytes, now: SystemClock.unixSeconds)
            guard token.admittingRule === rule || rule.isAudience(of: token) else { throw .invalid(.audience) }
            if all.revoked.contains(token.claims.identity.digests, tenant: endpoint.tenant) { throw .invalid(.revoked) }
            return token
        } catch {
            throw issuer.keys.refusal(error, all)
        }
    }
}
