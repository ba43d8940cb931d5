// `token: or_user`: a user's login counts as that user's token (docs/visitors.md).
//
// A session remembers the verdict of each policy. Users change without a new policy, so each request asks for its user again.

import PikoAuthentication
import PikoBase
import PikoReactor
import PikoServerSettings
import PikoWire

/// A session that has taken the place of a token.
final class UserLogin {
    let user: String
    private let visitor: Visitor

    /// Nil unless the visitor is a user who may reach the endpoint now.
    init?(_ visitor: Visitor, at target: EndpointResolver, _ all: Authentications) {
        guard let user = Self.user(of: visitor, at: target, all) else { return nil }
        self.user = user
        self.visitor = visitor
    }

    func isStillValid(at target: EndpointResolver, _ all: Authentications) -> Bool { Self.user(of: visitor, at: target, all) == user }

    private static func user(of visitor: Visitor, at target: EndpointResolver, _ all: Authentications) -> String? {
        guard let endpoint = target.endpoint, let keys = all.visitors.login else { return nil }
        // A tenant's rule can choose another provider, which could assert any address.
        guard visitor.login?.provider == keys.mark(ofProvider: nil), keys.vouches(for: visitor) else { return nil }
        if visitor.isRevoked(all.revoked, tenant: endpoint.tenant) || visitor.hasEnded(in: all.users) { return nil }
        return all.users.logins.user(
            with: visitor.address, reaching: endpoint.ownBytes, tenantID: target.tenant?.ownerID, revoked: all.revoked,
            now: SystemClock.unixSeconds)
    }
}

/// What one request's session is worth in place of a token.
struct UserLoginCheck {
    /// Nil if the request needs a token.
    let login: UserLogin?
    private let session: Session?
    private let policy: EndpointPolicy
    private let target: EndpointResolver
    private let port: ProxyPort

    /// Nil if no login can replace the token here.
    init?(_ policy: EndpointPolicy, _ target: EndpointResolver, _ port: ProxyPort, _ head: borrowing Head, _ bytes: Span<UInt8>) {
        let all = port.authentications
        guard target.tcp == nil, let keys = all.visitors.login, policy.demands.acceptsUsers(among: all.visitors.providers) else {
            return nil
        }
        // A port that a mistake has closed stays closed.
        if (target.tenant?.proxy ?? all.proxy).isClosed { return nil }
        if target.isOnlyClaimed, !Self.isAtOwnHost(policy, target, port, head, bytes) { return nil }
        let cookie = LoginCookie.firstValue(of: policy.cookieName, head, bytes)
        let session = SessionLookup(keys: keys, policy: policy, target: target, port: port).find(own: cookie, head, bytes)
        if let session, !BrowserRequest.isForgeable(head, bytes) {
            login = UserLogin(session.visitor, at: target, all)
        } else {
            login = nil
        }
        self.session = session
        self.policy = policy
        self.target = target
        self.port = port
    }

    /// What a browser without a valid token gets. Nil for a program, which is told what is wrong with its token.
    func outcome(from origin: Origin, _ head: borrowing Head, _ bytes: Span<UInt8>) -> RequestPhases.Outcome? {
        let check = RuleCheck(port, origin, target)
        if let session {
            return BrowserRequest.isForgeable(head, bytes) ? .refuse(RuleCheck.crossOrigin) : check.deny(session.visitor, head, bytes)
        }
        // At any other host, a page about the login would tell a stranger that the tenant exists.
        guard ErrorPage.isWanted(head, bytes), Self.isAtOwnHost(policy, target, port, head, bytes) else { return nil }
        return check.demandLogin(policy.provider, head, bytes)
    }

    private static func isAtOwnHost(
        _ policy: EndpointPolicy, _ target: EndpointResolver, _ port: ProxyPort, _ head: borrowing Head, _ bytes: Span<UInt8>
    ) -> Bool {
        EndpointHosts.isOwn(String(decoding: EndpointName.host(from: head, bytes: bytes), as: UTF8.self), of: target, policy, port)
    }
}
