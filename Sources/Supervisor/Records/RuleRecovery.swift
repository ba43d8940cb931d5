// Ends a loss of rules once a peer has supplied them.
//
// A finished pull is not enough: the peer may have started on an empty disk. So the peer must also prove that it holds a guard.

import PikoRecords

/// Asks the peers of a node that has lost its rules.
final class RuleRecovery {
    var answered: () -> Void = {}
    private let replica: Replica
    private let log: RecordLog
    private var asked: Set<String> = []
    /// The guards that this node has written since the loss. Every peer has them, so they prove nothing.
    private var rewritten: Set<RecordKey> = []

    init(replica: Replica, log: RecordLog) {
        self.replica = replica
        self.log = log
    }

    var awaitsAnswer: Bool { log.areRulesLost && !asked.isEmpty }

    func noteWrite(_ changes: [RecordChange]) {
        guard log.areRulesLost else { return }
        rewritten.formUnion(changes.map(\.key).filter(\.mayGuard))
    }

    func askPeers() {
        guard log.areRulesLost else { return rewritten.removeAll() }
        // A removed guard counts too, because its marker stays.
        let rules = replica.map.all.filter { $0.mayHaveGuarded && !rewritten.contains($0.key) }
        if rules.isEmpty { return }
        for peer in replica.peers where replica.hasEverything(of: peer) {
            guard asked.insert(peer.name).inserted else { continue }
            replica.ask(peer, holdsAnyOf: rules) { [self] holdsRule in
                asked.remove(peer.name)
                if holdsRule { log.peerSuppliedRules() }
                answered()
            }
        }
    }
}
