// Whether the admin address that another node advertises leads to that node from here. Pure.
//
// With `server.domain`, every node advertises the same loopback address. Whatever answers there would pass for the other node.

import PikoReactor

/// The rule for asking another node's admin port.
enum AdminReach {
    /// `gossip`: the other node's gossip address, if it is known. `machine`: the addresses of this machine.
    static func leadsToNode(_ admin: SocketAddress, gossip: SocketAddress?, machine: @autoclosure () -> [SocketAddress]) -> Bool {
        guard admin.isLoopback, let gossip, !gossip.isLoopback else { return true }
        return machine().contains { $0.host == gossip.host }
    }
}
