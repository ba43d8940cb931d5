// Why this node ends an agent's session.

import PikoBase

/// A reason to end a tunnel.
enum TunnelEnd {
    /// The time of its token is over.
    case expired
    /// Its token is revoked.
    case revoked
    /// The key that its token was signed with is removed, and its agent did not come back with another token.
    case keyRemoved
    /// Somebody ended it, or its tenant is suspended or gone.
    case disconnected
    /// It has lost a host or port. Its agent learns the reason when it connects again.
    case claimLost
    /// Its agent stayed silent while another one answered.
    case silent
    /// Its agent says so, through another tunnel.
    case lost

    /// What the log says.
    var reason: StaticString {
        switch self {
        case .expired: "token expired"
        case .revoked: "token revoked"
        case .keyRemoved: "key of the token removed"
        case .disconnected: "disconnected by the server"
        case .claimLost: "claim lost"
        case .silent: "silent while another agent answers"
        case .lost: "reported lost by the agent"
        }
    }

    /// Why its streams are cut. Nil if the agent or its network has failed first.
    var cutCause: FailureCause? {
        switch self {
        case .expired, .revoked, .keyRemoved, .disconnected, .claimLost: .disconnected
        case .silent, .lost: nil
        }
    }

    /// Whether the agent may come back as it is.
    var isPassing: Bool { [.disconnected, .claimLost, .silent, .lost].contains(self) }
}
