// Whether the nodes behind one entry of `cluster.join` have answered. Pure.

import PikoReactor

/// An address or a name in `cluster.join`.
struct JoinEntry {
    /// As the operator knows it.
    var text: String
    /// Empty until a look-up succeeds, and after one has failed.
    var addresses: [SocketAddress] = []

    /// Names an address that has not answered, or returns nil if all have. A name without an address has not answered.
    ///
    /// A name may list each node twice, with an A and an AAAA record, and a node may answer at only one of them. So one family is
    /// enough, unless the other one lists more nodes.
    func silence(hasAnswered: (SocketAddress) -> Bool) -> String? {
        let families = [addresses.filter(\.isIPv4), addresses.filter { !$0.isIPv4 }]
        let nodeCount = families.map(\.count).max() ?? 0
        let silentByFamily = families.filter { $0.count == nodeCount }.map { family in family.filter { !hasAnswered($0) } }
        guard nodeCount > 0, let silent = silentByFamily.min(by: { $0.count < $1.count }) else { return "\(text) (no address)" }
        guard let address = silent.first?.description else { return nil }
        return address == text ? text : "\(text) (\(address))"
    }
}
