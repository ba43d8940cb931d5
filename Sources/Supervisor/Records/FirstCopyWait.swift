// Decides whether a starting node without records must wait for its cluster's. Without them, it would serve private endpoints to
// anyone and accept revoked tokens. Pure.

/// The wait of one start. A node that serves already is never asked, so no peer can close it.
struct FirstCopyWait {
    /// Why the node waits.
    enum Reason {
        /// The search has just begun, or a transfer is under way.
        case searching
        /// No node of `cluster.join` has answered.
        case noAnswer
        /// A peer has not supplied its records.
        case noTransfer
        /// A peer has another records key.
        case otherKeys
    }

    /// What became of the pulls from a live peer.
    enum Pull {
        case pending, done, failed, otherKeys
    }

    struct Facts {
        var hasDomain = false
        /// The state folder lasts, and has no usable records key.
        var lacksKey = false
        var peers: [String: Pull] = [:]
        /// Whether a peer has supplied the record of a member. Nodes that wait write none.
        var hasMetMember = false
        var awaitsJoin = false
        /// Whether the start was only a moment ago, so that more peers may turn up.
        var isEarly = false
    }

    /// A peer's refusal outlasts that peer, which may only be restarting. It ends with a pull from a peer that is not listed here.
    private var refusal: (reason: Reason, pulled: Set<String>)?

    /// Nil if the node may serve.
    mutating func reason(_ facts: Facts) -> Reason? {
        guard facts.hasDomain || facts.lacksKey else { return nil }
        let pulled = Set(facts.peers.filter { $0.value == .done }.keys)
        if let reason = Self.currentRefusal(facts) {
            refusal = (reason, pulled)
        } else if let earlier = refusal, !pulled.isSubset(of: earlier.pulled) {
            refusal = nil
        }
        if let refusal { return refusal.reason }
        if facts.hasMetMember { return nil }
        if facts.hasDomain, facts.awaitsJoin { return facts.isEarly ? .searching : .noAnswer }
        // Two empty nodes may meet each other before they meet their cluster.
        if facts.isEarly, !facts.peers.isEmpty { return .searching }
        return facts.peers.values.contains(.pending) ? .searching : nil
    }

    private static func currentRefusal(_ facts: Facts) -> Reason? {
        if facts.peers.values.contains(.otherKeys) { return .otherKeys }
        guard facts.hasDomain, !facts.hasMetMember else { return nil }
        return facts.peers.values.contains(.failed) ? .noTransfer : nil
    }
}
