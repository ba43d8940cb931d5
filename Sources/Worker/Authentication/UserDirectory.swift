// The invited users and the revoked tokens, which the proxy port and the upstream port share.

import PikoAuthentication
import PikoBase

/// Outlives the ports' configurations.
final class UserDirectory {
    var table = UserTable()
    var revoked = RevokedTokens()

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
