// Decides which node may order a name. Pure.
//
// This is Ricart and Agrawala's mutual exclusion, with a hash as the priority. A node asks all live peers, and needs a yes from each.
// Only the holder remembers a turn, so the turn ends with its node, and no clock is involved.

import PikoCrypto

/// One node's turns, and its one open request.
struct TurnTable {
    /// The subject for registering the account. No certificate has this name.
    static let account = "account"

    private var held: Set<String> = []
    private var requested: [String] = []

    /// Returns false if this node already has one of the subjects.
    mutating func request(_ subjects: [String]) -> Bool {
        requested = held.isDisjoint(with: subjects) ? subjects : []
        return !requested.isEmpty
    }

    /// Answers a peer. Of two nodes that ask at once, the one with the lower hash wins, and the other gives up its request.
    mutating func permits(_ subjects: [String], to peer: String, own: String) -> Bool {
        guard held.isDisjoint(with: subjects) else { return false }
        guard let contested = subjects.filter(requested.contains).min() else { return true }
        if SHA256.hash("\(contested) \(own)").lexicographicallyPrecedes(SHA256.hash("\(contested) \(peer)")) { return false }
        requested = []
        return true
    }

    /// Ends the request. Returns whether this node now has the turn.
    mutating func conclude(isPermitted: Bool) -> Bool {
        defer { requested = [] }
        if isPermitted { held.formUnion(requested) }
        return isPermitted && !requested.isEmpty
    }

    mutating func release(_ subject: String) { held.remove(subject) }
}
