// The invited users and the revoked tokens, which the proxy port and the upstream port share.

import PikoAuthentication
import PikoBase
import PikoServerSettings

/// Outlives the ports' configurations.
final class UserDirectory {
    var table = UserTable()
    var revoked = RevokedTokens()
    private let places: HostPlaces
    /// The user that has each name in the map of owners.
    private var holders: [String: UInt64] = [:]
    private var closedToFleets: Set<String> = []

    init(_ places: HostPlaces) { self.places = places }

    /// Returns the invites whose permissions may have changed.
    func apply(_ update: UserUpdate) -> [UInt64] {
        for user in table.users(touchedBy: update) where holders[user.name] == user.id {
            holders[user.name] = nil
            places.map.recorded.remove(.user(user.name))
        }
        switch update {
        case .user(let user) where user.standing != .blocked:
            holders[user.name] = user.id
            places.map.recorded.insert(Owner(user: user.name, user.scope, created: user.created))
        case .fleet(let word, isPresent: true): places.map.recorded.insert(Owner(fleet: word))
        case .fleet(let word, isPresent: false): places.map.recorded.remove(.fleet(word))
        case .closedToFleets(let word, true): closedToFleets.insert(word)
        case .closedToFleets(let word, false): closedToFleets.remove(word)
        case .revoked(let token): revoked.insert(token)
        default: break
        }
        return table.apply(update)
    }

    /// Whether the device would start a fleet that gets a user's routes, header values or visitors.
    func wouldInherit(device: String) -> Bool {
        guard let word = OwnerName.firstWord(of: device), !places.map.recorded.contains(.fleet(word)) else { return false }
        return closedToFleets.contains(word) || word.indices.contains { closedToFleets.contains("\(word[...$0])*") }
    }

    func isSuspended(_ name: String) -> Bool { holders[name].flatMap(table.access(ofUser:))?.standing == .suspended }

    func access(of token: TokenMarks) -> UserAccess? { table.access(of: token) }

    /// Gives a verified token the permissions of its user.
    func complete(_ permission: inout TokenPermission, as role: InviteKey, needsRecord: Bool, _ policy: TokenPolicy)
        throws(AuthenticationError)
    {
        do throws(AuthenticationError) {
            try table.complete(&permission, as: role, needsRecord: needsRecord, policy)
        } catch {
            throw revoked.contains(permission.identity.marks, tenant: []) ? .invalid(.revoked) : error
        }
    }
}
