// Finds the user whose email address a visitor has logged in with. Addresses are in lower case.

import PikoBase

/// The users who have an address, and the sessions that a revocation or a reset has ended.
public struct LoginTable: Sendable {
    private struct Holder {
        let access: UserAccess
        let subject: UInt64
        let endpoints: EndpointPermission?
    }

    /// Both sides of a partition may have given out one address.
    private var holders: [String: [Holder]] = [:]
    /// In seconds since 1970.
    private var sessionEnds: [String: UInt64] = [:]

    public init() {}

    public mutating func insert(_ user: UserAccess) {
        if user.email.isEmpty { return }
        let holder = Holder(access: user, subject: TokenDigest.subject(Array(user.name.utf8)), endpoints: user.reachable)
        holders[user.email, default: []].append(holder)
    }

    public mutating func remove(_ user: UserAccess) {
        let others = (holders[user.email] ?? []).filter { $0.access.id != user.id }
        holders[user.email] = others.isEmpty ? nil : others
    }

    /// Ends the address's sessions that began until that second.
    public mutating func endSessions(of email: String, until second: UInt64) { sessionEnds[email] = max(sessionEnds[email] ?? 0, second) }

    public var hasSessionEnds: Bool { !sessionEnds.isEmpty }

    public func hasEndedSession(of email: String, began second: UInt64) -> Bool {
        guard let end = sessionEnds[email] else { return false }
        return second <= end
    }

    /// The name of the address's only user, if an invite of that user would open the endpoint now.
    /// `endpoint`: without its tenant. `tenantID`: nil if it has none, and empty for a tenant from a file.
    public func user(with email: String, reaching endpoint: [UInt8], tenantID: String?, revoked: RevokedTokens, now: UInt64) -> String? {
        guard let found = holders[email], found.count == 1 else { return nil }
        let holder = found[0]
        guard holder.access.accountState == .active else { return nil }
        let hasValidInvite = holder.access.lastingInvites.contains { invite, expiry in
            now < expiry && !revoked.contains(TokenDigests(subject: holder.subject, id: invite), tenant: [])
        }
        guard hasValidInvite else { return nil }
        let reaches = tenantID.map { holder.access.tenantReach.permits(endpoint, ofTenant: $0) } ?? holder.endpoints?.permits(endpoint)
        return reaches == true ? holder.access.name : nil
    }
}
