// The addresses that a node was told to join, and who has answered there.

struct JoinList {
    var addresses: [GossipAddress] = []
    /// The life that last answered at each address. It may advertise another one. Behind NAT, it may be this node's own life.
    private var welcomers: [GossipAddress: UInt64] = [:]

    mutating func replace(with given: [GossipAddress], countMax: Int) {
        addresses = []
        for address in given where address.text.utf8.count <= GossipLimits.addressBytesMax && !addresses.contains(address) {
            if addresses.count == countMax { break }
            addresses.append(address)
        }
        welcomers = welcomers.filter { [addresses] in addresses.contains($0.key) }
    }

    mutating func noteWelcome(of life: UInt64, from address: GossipAddress) {
        if addresses.contains(address) { welcomers[address] = life }
    }

    func livingNode(at address: GossipAddress, in members: MemberTable) -> String? {
        let place = ([0] + members.living).first { members[$0].address == address || members[$0].life == welcomers[address] }
        return place.map { members[$0].id }
    }
}
