// A worker's invited users. A token's `jti` finds its user, whose record then says what the token permits.

public import PikoBase

/// The users, and the decisions about their tokens.
public struct UserTable: Sendable {
    private var users: [UInt64: (access: UserAccess, subject: UInt64)] = [:]
    /// Two nodes may have imported one invite for different users. One of these is blocked.
    private var byInvite: [UInt64: [UInt64]] = [:]
    /// The users that a replacement of the table has not named yet.
    private var unconfirmed: Set<UInt64> = []
    private var holdsOldInvites = false
    /// Beside tenants from files, the upstream port's keys admit only users.
    public var admitsOnlyUsers = false

    public init() {}

    /// The users that the update would replace or remove.
    public func users(touchedBy update: UserUpdate) -> [UserAccess] {
        let ids: [UInt64] =
            switch update {
            case .user(let user): [user.id]
            case .gone(let id): [id]
            case .end: Array(unconfirmed)
            case .begin, .holdsOldInvites, .fleet, .closedToFleets, .revoked, .sessionsEnded: []
            }
        return ids.compactMap { users[$0]?.access }
    }

    /// Returns the invites whose permissions may have changed.
    public mutating func apply(_ update: UserUpdate) -> [UInt64] {
        switch update {
        case .begin: unconfirmed = Set(users.keys)
        case .end: return unconfirmed.flatMap { remove($0) }
        case .holdsOldInvites(let holds): holdsOldInvites = holds
        case .fleet, .closedToFleets, .revoked, .sessionsEnded: break
        case .gone(let id): return remove(id)
        case .user(let user):
            unconfirmed.remove(user.id)
            guard users[user.id]?.access != user else { break }
            let before = remove(user.id)
            users[user.id] = (user, TokenDigest.subject(Array(user.name.utf8)))
            for invite in user.invites { byInvite[invite, default: []].append(user.id) }
            return before + user.invites
        }
        return []
    }

    private mutating func remove(_ id: UInt64) -> [UInt64] {
        let invites = users.removeValue(forKey: id)?.access.invites ?? []
        for invite in invites {
            let others = (byInvite[invite] ?? []).filter { $0 != id }
            byInvite[invite] = others.isEmpty ? nil : others
        }
        return invites
    }

    public func access(ofUser id: UInt64) -> UserAccess? { users[id]?.access }

    /// The user of a token that belongs to no tenant.
    public func access(of token: TokenDigests) -> UserAccess? {
        guard let found = byInvite[token.id]?.compactMap({ users[$0] }).filter({ $0.subject == token.subject }) else { return nil }
        return (found.first { $0.access.accountState != .blocked } ?? found.first)?.access
    }

    /// Whether a new device of this name would take a user's endpoints.
    public func covers(device: String) -> Bool {
        let word = String(device.prefix { $0 != "-" })
        return users.values.contains { $0.access.barsDevices(under: word) }
    }

    /// Gives a verified token the permissions of its user. `needsRecord`: an `InviteKey` has signed it.
    public func complete(_ permission: inout TokenPermission, as role: InviteKey, needsRecord: Bool, _ policy: TokenPolicy)
        throws(AuthenticationError)
    {
        guard let user = access(of: permission.identity.digests) else {
            if needsRecord { throw .invalid(.noUser) }
            if role == .agent, admitsOnlyUsers { throw .unknownTenant }
            if holdsOldInvites, Self.looksLikeInvite(permission) { throw .invalid(.noUser) }
            return
        }
        guard user.accountState == .active else { throw user.accountState == .suspended ? .suspended : .invalid(.blockedUser) }
        permission.isInvite = true
        var limits = UserAccess.clientLimits
        if role == .agent {
            let usual = permission.quotas.first?.limits.endpoints ?? UserAccess.usualEndpointsMax
            limits = UserAccess.agentLimits(endpointsMax: user.endpointsMax ?? usual)
            let own = permission.claims.scope
            permission.claims.scope = ClaimScope(
                hosts: user.scope.hosts + own.hosts.filter { !user.replacesHosts && !user.scope.hosts.contains($0) },
                ports: user.scope.portTexts + own.portTexts.filter { !user.replacesPorts && !user.scope.portTexts.contains($0) })
            permission.claims.holder = user.id
            // Each endpoint may have a host and a port.
            permission.claims.countMax = max(permission.claims.countMax, 2 * Int(user.endpointsMax ?? usual))
            permission.endpoints = permission.endpoints.without(user.withheld)
        } else {
            permission.endpoints = user.reachable ?? permission.endpoints
            permission.tenantReach = user.tenantReach
        }
        let subject = TokenSubject(key: policy.subjectKey).named(
            Array(user.name.utf8), issuer: policy.issuer, tenant: [], port: policy.port)
        permission.quotas = [Quota(subject: subject, limits: limits)]
    }

    /// An invite's ID ends with 64 random bits in base 36. The operator's own tokens must not be mistaken for one.
    private static func looksLikeInvite(_ permission: TokenPermission) -> Bool {
        let name = permission.identity.subject
        guard let random = permission.identity.id.split(separator: "-").last, random.utf8.count > 6, UInt64(random, radix: 36) != nil
        else { return false }
        if permission.identity.id == "\(name)-ssh-\(random)" { return permission.endpoints.names?.first == name }
        return permission.identity.id == "\(name)-\(random)" && permission.endpoints.names == [name, name + "-*"]
    }
}
