// The two addresses of a connection, to judge whether a change of the machine's network affects it.

internal import PikoBase
internal import PikoReactor

/// Where a connection comes from and where it goes.
struct NetworkWay {
    let local: SocketAddress
    let peer: SocketAddress

    /// Nil until the kernel has chosen the local address.
    init?(local: SocketAddress?, peer: SocketAddress?) {
        guard let local, let peer, !local.isUnspecified else { return nil }
        self.local = local
        self.peer = peer
    }

    /// Whether a new connection would come from another address. Without any route, the old address may still come back.
    func isGone(_ source: (SocketAddress) -> IPAddress?) -> Bool { source(peer).map { $0 != local.ip } ?? false }
}
