// Whether the nodes behind one entry of `cluster.join` have answered. Pure.

import PikoReactor

/// An address or a name in `cluster.join`.
struct JoinEntry {
    /// As the operator knows it.
    var text: String
    /// Its `candidates`. Nil until a look-up succeeds, and after one has failed.
    var addresses: [SocketAddress]?

    /// The addresses at which a node may be. Debian maps a machine's own name to 127.0.1.1, so a name's loopback address with this
    /// node's port stands for this node. That is not so if the node is bound to a loopback address, because others may then be too.
    static func candidates(among addresses: [SocketAddress], of host: String, boundTo own: SocketAddress?) -> [SocketAddress] {
        let isName = SocketAddress(address: host, port: 0) == nil
        guard isName, let own, !own.isLoopback else { return addresses }
        return addresses.filter { !($0.isLoopback && $0.port == own.port) }
    }

    /// Names an address that has not answered, or returns nil if all have. A name without an address has not answered.
    ///
    /// A name may list each node twice, with an A and an AAAA record, and a node may answer at only one of them. So one family is
    /// enough, unless the other one lists more nodes.
    func silence(hasAnswered: (SocketAddress) -> Bool) -> String? {
        guard let addresses else { return "\(text) (no address)" }
        let families = [addresses.filter(\.isIPv4), addresses.filter { !$0.isIPv4 }]
        let nodeCount = families.map(\.count).max() ?? 0
        let silentByFamily = families.filter { $0.count == nodeCount }.map { family in family.filter { !hasAnswered($0) } }
        let silent = silentByFamily.min { $0.count < $1.count }
        guard let address = silent?.first?.description else { return nil }
        return address == text ? text : "\(text) (\(address))"
    }
}
