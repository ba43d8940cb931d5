// What a tunnel reports to its owner.

internal import PikoBase

/// A change in one tunnel. `server` is the configured "host:port".
package enum TunnelEvent {
    /// An attempt to connect has started.
    case connecting(server: String)
    /// The server accepted the tunnel. `publicURL` is its `x-piko-public-url` header.
    case connected(server: String, isDirect: Bool, publicURL: String?)
    /// The server granted the listener's hosts and port, which clients reach at these addresses. `connected` follows.
    case claimed(addresses: [String])
    /// Which addresses have no certificate. It comes before `claimed` and `connected`, and again after each change.
    case certificates(missing: MissingCertificates)
    /// The attempt failed and another will follow. The error has no status if the server did not answer.
    case refused(server: String, ConnectError)
    /// The server asked the tunnel to move. The tunnel keeps serving until its replacement is connected.
    case draining(server: String)
    /// The connection ended, and the tunnel will reconnect.
    case lost(server: String, reason: String)
}

extension ConnectError {
    var failure: ListenerMachine.ConnectFailure {
        guard let status else { return .unreachable }
        // Only a proxy's 407 must be retried slowly, because it may lock an account.
        if isForeign, status != 407 { return .outage }
        // Servers answer a suspended agent with 503, because agents of Piko v0.9 exit after a 403.
        // A user's suspension counts as a revocation of the token, and differs from it only in that status.
        return switch (status, cause) {
        case (503, .tenantSuspended), (503, .tokenRevoked): .suspended
        case (503, .draining): .draining
        default: .refused(status: status)
        }
    }

    package var isRevoked: Bool { status == 401 && cause == .tokenRevoked }

    /// Whether the server would refuse this token for every endpoint.
    var isLockout: Bool { failure == .suspended || isRevoked }

    /// Whether another attempt may succeed without a change of configuration. A foreign 404 may also mean a wrong URL.
    package var isTransient: Bool {
        guard let status, status < 500 else { return failure.isTransient }
        return ListenerMachine.ConnectFailure.refused(status: status).isTransient
    }
}
