// The invited users and the revoked tokens, which the proxy port and the upstream port share.

import PikoAuthentication
import PikoBase
import PikoServerSettings

/// Outlives the ports' configurations.
final class UserDirectory {
    var table = UserTable()
    var revoked = RevokedTokens()
    private(set) var logins = LoginTable()
    private let places: HostPlaces
    /// The user that has each name in the map of owners.
    private var holders: [String: UInt64] = [:]
    private var closedToFleets: Set<String> = []
    /// Only of the users that have limits, by name.
    private var visitorQuotas: [String: OwnerQuotas] = [:]
    /// Changes with the users, which outdates what endpoints have cached.
    private var version = 0
    private let subjects: TokenSubject

    init(_ places: HostPlaces, subjectKey: [UInt8]) {
        self.places = places
        subjects = TokenSubject(key: subjectKey)
    }

    /// Nil, at almost no cost, unless the endpoint's user has limits.
    func quotas(of endpoint: Endpoint?) -> OwnerQuotas? {
        guard !visitorQuotas.isEmpty, let endpoint else { return nil }
        refresh(endpoint)
        return endpoint.user.quotas
    }

    func mark(of endpoint: Endpoint) -> OwnerTag? {
        refresh(endpoint)
        return endpoint.user.mark
    }

    private func refresh(_ endpoint: Endpoint) {
        guard endpoint.user.version != version else { return }
        let name = OwnerName.firstWord(of: endpoint.name) ?? ""
        endpoint.user = (version, visitorQuotas[name], holders[name].map { OwnerTag(user: $0) })
    }

    /// Returns the invites whose permissions may have changed.
    func apply(_ update: UserUpdate) -> [UInt64] {
        version += 1
        for user in table.users(touchedBy: update) {
            logins.remove(user)
            guard holders[user.name] == user.id else { continue }
            holders[user.name] = nil
            visitorQuotas[user.name] = nil
            places.map.recorded.remove(.user(user.name))
        }
        if case .user(let user) = update { logins.insert(user) }
        switch update {
        case .user(let user) where user.accountState != .blocked:
            holders[user.name] = user.id
            visitorQuotas[user.name] = user.limits.isEmpty ? nil : OwnerQuotas(account: "user \(user.id)", user.limits, subjects)
            places.map.recorded.insert(Owner(user: user.name, user.scope, created: user.created))
        case .fleet(let word, isPresent: true): places.map.recorded.insert(Owner(fleet: word))
        case .fleet(let word, isPresent: false): places.map.recorded.remove(.fleet(word))
        case .closedToFleets(let word, true): closedToFleets.insert(word)
        case .closedToFleets(let word, false): closedToFleets.remove(word)
        case .revoked(let token): revoked.insert(token)
        case .sessionsEnded(let email, let second): logins.endSessions(of: email, until: second)
        default: break
        }
        return table.apply(update)
    }

    /// Whether the device would start a fleet that gets a user's routes, header values or visitors.
    func wouldInherit(device: String) -> Bool {
        guard let word = OwnerName.firstWord(of: device), !places.map.recorded.contains(.fleet(word)) else { return false }
        return OwnerName.isCovered(word, by: closedToFleets)
    }

    func access(of token: TokenDigests) -> UserAccess? { table.access(of: token) }

    /// Gives a verified token the permissions of its user.
    func complete(_ permission: inout TokenPermission, as role: InviteKey, needsRecord: Bool, _ policy: TokenPolicy)
        throws(AuthenticationError)
    {
        do throws(AuthenticationError) {
            try table.complete(&permission, as: role, needsRecord: needsRecord, policy)
        } catch {
            throw revoked.contains(permission.identity.digests, tenant: []) ? .invalid(.revoked) : error
        }
    }
}
