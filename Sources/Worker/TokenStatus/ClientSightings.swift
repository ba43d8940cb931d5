// Tells the supervisor which users' tokens are in use. The routing table shows it only the users who run an agent.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoReactor

/// Reports each invite at most once a minute.
final class ClientSightings {
    private let loop: Loop
    private let users: UserDirectory
    private let supervisor: SupervisorLink
    /// The `jti` digests of users' invites.
    private var reported: Set<UInt64> = []
    private var nextRound = Instant(nanoseconds: 0)

    private static let roundTime = Duration.seconds(60)

    init(_ loop: Loop, users: UserDirectory, supervisor: SupervisorLink) {
        self.loop = loop
        self.users = users
        self.supervisor = supervisor
    }

    /// `token`: a valid one that belongs to no tenant.
    func note(_ token: TokenMarks) {
        if loop.now >= nextRound {
            reported = []
            nextRound = loop.now + Self.roundTime
        }
        guard !reported.contains(token.id), let user = users.access(of: token) else { return }
        reported.insert(token.id)
        supervisor.send(FeatureRequest.userSeen(user.id))
    }
}
