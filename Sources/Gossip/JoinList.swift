// The addresses that a node was told to join, and who has answered there.
//
// An answer may come from another address than the one that was asked, such as the primary one of a machine with a floating address.
// So the `hello` to each address names a token of its own as its sender, and the `welcome` returns that token as its recipient.

internal import PikoText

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

    /// Tokens are even and never 0, while lives are odd. They follow from the life, so they outlast an upgrade but no restart.
    private static func token(for address: GossipAddress, life: UInt64) -> UInt64 {
        var random = GossipRandom(seed: life ^ FNV.hash64(address.text.utf8))
        return max(random.next() & ~1, 2)
    }

    /// Nil for an address that is not listed.
    func token(for address: GossipAddress, life: UInt64) -> UInt64? {
        addresses.contains(address) ? Self.token(for: address, life: life) : nil
    }

    func address(withToken token: UInt64, life: UInt64) -> GossipAddress? {
        guard token.isMultiple(of: 2) else { return nil }
        return addresses.first { Self.token(for: $0, life: life) == token }
    }

    mutating func noteWelcome(of life: UInt64, at address: GossipAddress) { welcomers[address] = life }

    /// The listed addresses and the `others` that no living member advertises.
    func strangers(with others: [GossipAddress], in members: MemberTable) -> [GossipAddress] {
        guard !addresses.isEmpty || !others.isEmpty else { return [] }
        let candidates = addresses + others
        var strange = Set(candidates)
        strange.remove(members[0].address)
        for place in members.living where !strange.isEmpty { strange.remove(members[place].address) }
        return strange.isEmpty ? [] : candidates.filter { strange.contains($0) }
    }

    /// A floating address stays a stranger after it has answered, and must not keep those behind it from being asked.
    func silentFirst(_ strangers: [GossipAddress]) -> [GossipAddress] {
        strangers.filter { welcomers[$0] == nil } + strangers.filter { welcomers[$0] != nil }
    }

    func livingNode(at address: GossipAddress, in members: MemberTable) -> String? {
        let place = ([0] + members.living).first { members[$0].address == address || members[$0].life == welcomers[address] }
        return place.map { members[$0].id }
    }
}
