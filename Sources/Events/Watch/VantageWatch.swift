// Decides whether a node that reaches no other is the last survivor, or has lost its own network. Pure.

import PikoBase
import PikoControl

/// What a node can say about the cluster's endpoints.
enum Vantage: Equatable {
    /// It reaches another node, or misses none.
    case whole
    /// It has lost all other nodes, and nothing shows that its network works. It records no outage.
    case blind
    /// It has lost all other nodes, but hears from agents.
    case alone(node: String)
}

/// An open tunnel proves nothing, because a dead one lasts until its next ping, which may be minutes away. Only arriving bytes do.
struct VantageWatch {
    /// When the node lost its peers, or after that its last tunnel.
    private var suspectSince: Instant?
    private var firstHeard: Instant?

    /// When a network returns, agents may arrive this long before the other nodes do.
    private static let proofTime = Duration.seconds(30)

    var hasLostPeers: Bool { suspectSince != nil }

    mutating func notePeers(areLost: Bool, at now: Instant) {
        guard areLost != hasLostPeers else { return }
        suspectSince = areLost ? now : nil
        firstHeard = nil
    }

    mutating func noteHeard(at time: Instant) {
        guard let suspectSince, time > suspectSince, firstHeard == nil else { return }
        firstHeard = time
    }

    mutating func noteEnd(_ cause: OutageCause, tunnelsLeft: Int, at now: Instant) {
        if cause == .stopped { noteHeard(at: now) }
        guard hasLostPeers, cause == .silent, tunnelsLeft == 0 else { return }
        suspectSince = now
        firstHeard = nil
    }

    func vantage(of node: String, at now: Instant) -> Vantage {
        guard hasLostPeers else { return .whole }
        guard let firstHeard, now - firstHeard >= Self.proofTime else { return .blind }
        return .alone(node: node)
    }
}
