// A suspension or revocation refuses all of an agent's tunnels. One of them keeps asking for the rest, so that the traffic of a locked-out
// agent does not grow with its listeners.

/// Shared by tunnels that show the same token.
package final class Lockout {
    private weak var scout: TunnelListener?
    /// Called when a tunnel that was locked out has connected.
    let ended: () -> Void

    package init(ended: @escaping () -> Void) { self.ended = ended }

    /// Whether the tunnel leaves its next attempt to another one.
    func holds(_ tunnel: TunnelListener) -> Bool {
        guard tunnel.isLockedOut else { return false }
        if scout?.isLockedOut != true { scout = tunnel }
        return scout !== tunnel
    }
}
