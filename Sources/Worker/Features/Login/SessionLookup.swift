// Finds a request's session among its cookies.
//
// A session is made for one host and endpoint. But only a page load can start a login, so a page could never call an API on another
// route of its host. Routes of one host therefore share sessions, if they have the same tenant and their rules name the same provider.
// A shared session only says who the visitor is: each endpoint's own rules must admit them.

import PikoBase
import PikoControl
import PikoReactor
import PikoServerSettings
import PikoWire

/// Looks up the session for one endpoint.
struct SessionLookup {
    let keys: LoginKeys
    let policy: EndpointPolicy
    let target: EndpointResolver
    let port: ProxyPort

    /// Other endpoints' cookies that one request may have opened.
    private static let triesMax = 8

    /// `cookie`: the place of the endpoint's own cookie. Its session is also returned if the rules don't admit the visitor.
    func find(own cookie: Range<Int>?, _ head: borrowing Head, _ bytes: Span<UInt8>) -> Session? {
        var own: Session?
        if let cookie, let session = open(cookie, head, bytes), session.endpoint == target.endpoint?.bytes {
            if admits(session) { return session }
            if session.provider == keys.mark(ofProvider: policy.provider) { own = session }
        }
        // Only the configuration may put endpoints on one host: neither a client's header nor an agent's claim does.
        guard target.routed != nil, !target.isOnlyClaimed else { return own }
        return shared(head, bytes) ?? own
    }

    private func shared(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Session? {
        var found: Session?
        var tries = 0
        for field in head.fields where field.known == .cookie {
            LoginCookie.forEach(in: field.value, bytes) { pair in
                guard found == nil, tries < Self.triesMax, let value = LoginCookie.sessionValue(in: pair, bytes) else { return }
                tries += 1
                if let session = open(value, head, bytes), admits(session) { found = session }
            }
        }
        return found
    }

    private func open(_ cookie: Range<Int>, _ head: borrowing Head, _ bytes: Span<UInt8>) -> Session? {
        guard let session = keys.session(in: bytes.extracting(cookie), now: SystemClock.unixSeconds),
            BrowserRequest.hasHost(session.host, head, bytes), !session.visitor.hasEnded(in: port.authentications.users)
        else { return nil }
        return session
    }

    private func admits(_ session: Session) -> Bool {
        if let verdict = session.verdict(of: policy) { return verdict }
        let isAdmitted =
            session.provider == keys.mark(ofProvider: policy.provider) && covers(session)
            && policy.rules.allSatisfy { !$0.hasLogin || $0.config.login.provider == policy.provider && $0.admits(session.visitor) }
        session.remember(isAdmitted, of: policy)
        return isAdmitted
    }

    private func covers(_ session: Session) -> Bool {
        guard let endpoint = target.endpoint else { return false }
        if session.endpoint == endpoint.bytes { return true }
        let other = String(decoding: session.endpoint, as: UTF8.self)
        return NameSearch.tenant(other).utf8.elementsEqual(endpoint.tenant)
            && port.authentications.visitors.policy(named: other).provider == policy.provider
    }
}
