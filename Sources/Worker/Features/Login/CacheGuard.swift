// Decides which responses a shared cache in front must not store (docs/visitors.md). A whole port's address list and client
// certificates don't count, because they often admit just that cache.

import PikoServerSettings
import PikoTransport
import PikoWire

/// Marks the responses for visitors whom a token, or an endpoint's or a tenant's guard, has admitted.
enum CacheGuard {
    /// Only the worker that has the client marks a response.
    static func check(_ head: borrowing Head, _ bytes: Span<UInt8>, for client: ProxyConnection) {
        let isGuarded = client.request.token != nil || client.request.target.tenant?.hasAllowList == true || hasPassedRule(client)
        guard isGuarded else { return }
        guard client.request.origin.needsAdmission, client.request.visit?.policy.decidesCaching != true else { return }
        PrivateResponse.mark(&client.responseEdits, of: head, bytes)
    }

    private static func hasPassedRule(_ client: ProxyConnection) -> Bool {
        guard let visit = client.request.visit else { return false }
        // The service learns the visitor's name also on a public path, in headers that the cache never sees.
        if visit.visitor != nil || visit.accessToken != nil { return true }
        let policy = visit.policy
        if policy.requiresToken || policy.hasAllowList { return true }
        for rule in policy.rules {
            if rule.hasForwardAuth { return true }
            if rule.hasLogin, !isOnPublicPath(client, of: rule) { return true }
        }
        return false
    }

    private static func isOnPublicPath(_ client: ProxyConnection, of rule: PreparedRule) -> Bool {
        let check = RuleCheck(client.port, client.request.origin, client.request.target)
        return client.withHeadBytes { check.isPublic(rule, client.head, $0) }
    }
}
