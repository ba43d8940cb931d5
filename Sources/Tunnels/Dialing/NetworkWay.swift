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
    func isOutdated(_ source: (SocketAddress) -> IPAddress?) -> Bool { source(peer).map { $0 != local.ip } ?? false }
}

/// Tells a lost address from one that the machine merely no longer prefers.
final class MachineAddresses {
    private let loop: Loop
    private var usable: [IPAddress] = []
    /// Thousands of tunnels may ask in one turn of the loop.
    private var readAt = Instant.never

    init(_ loop: Loop) { self.loop = loop }

    /// Whether the machine has lost the connection's address or its link, and has another way to the peer.
    func isGone(_ way: NetworkWay?) -> Bool {
        guard let way else { return false }
        if readAt != loop.now {
            readAt = loop.now
            usable = SocketAddress.onRunningLinks
        }
        if usable.contains(where: { $0 == way.local.ip }) { return false }
        return way.isOutdated(SocketAddress.source(towards:))
    }
}
