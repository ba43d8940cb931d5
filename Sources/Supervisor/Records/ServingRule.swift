// Decides whether a node may serve although it may lack its cluster's records. Without them, it would serve private endpoints to
// anyone and accept revoked tokens. See docs/dev/records.md. Pure.

/// Only a node that has never shared records believes a peer. So a stray node can't close a working cluster.
enum ServingRule {
    /// What became of the latest pull from a live peer.
    enum Pull: CaseIterable {
        case pending, done, failed, otherKeys

        var hasFailed: Bool { self == .failed || self == .otherKeys }
    }

    /// What a peer says about its records in gossip.
    enum Announcement: Hashable {
        case pending
        case holds(RecordLevel)

        var level: RecordLevel? { if case .holds(let level) = self { level } else { nil } }
    }

    struct Peer {
        var name: String
        var pull: Pull
        var announcement: Announcement

        /// An announcement matters only if the pull has failed.
        var isPending: Bool { pull == .pending || pull.hasFailed && announcement == .pending }
    }

    struct Facts {
        var held = RecordLevel.members
        /// Whether the node has a user or a tenant.
        var hasOwners = false
        var peers: [Peer] = []
        var hasTwoMembers = false
        /// Whether the node has pulled from anyone since its start.
        var hasPulled = false
        var isStarting = false
        var hasLastingFolder = false
        /// The node has joined with a token, or belongs to a restored cluster, and the records have not arrived yet.
        var awaitsPromisedCopy = false
        /// Whether the node still waits for a first answer from `cluster.join`.
        var awaitsJoin = false
        /// An address in `cluster.join` that has not answered. Nil once an explicit `cluster.ready_timeout` has passed.
        var silentAddress: String?
        /// Whether the start was only a moment ago, so that more peers may turn up.
        var isEarly = false
        /// The node had no records at its start, and no peer has supplied any. Nodes that wait write no record about themselves.
        var isEmpty = false
        /// The advice about a live member that is too old to pull from. Nil once the node has served.
        var oldMember: String?

        var hasSharedRecords: Bool { hasTwoMembers || hasPulled && !isStarting }

        /// Only a peer that announces more closes the node. Owners count here, but not in an announcement, so they close nobody.
        var weight: RecordLevel { hasOwners ? max(held, .guards) : held }
    }

    /// Why a node can't get a peer's records.
    enum Obstacle {
        case noTransfer, otherKeys
    }

    /// It outlasts the peer, which may only be restarting.
    struct Closure: Equatable {
        var lacking: RecordLevel
        var peer: String
        var obstacle: Obstacle
    }

    /// Why a starting node waits.
    enum Wait: Equatable {
        /// The search has just begun, or a transfer is under way.
        case searching
        /// The node at this address of `cluster.join` may have the cluster's records.
        case noAnswer(from: String)
        case promisedCopy(Obstacle)
        /// A member that is too old may have the cluster's records. With the advice for the operator.
        case oldMember(String)
    }

    enum Verdict: Equatable {
        case open
        /// A starting node goes on waiting, and a serving node goes on serving.
        case undecided
        case waiting(Wait)
        case closed(Closure)

        var closure: Closure? { if case .closed(let closure) = self { closure } else { nil } }

        /// Whether the node refuses everybody, even at ports that are open already.
        var isClosed: Bool {
            if case .waiting(.oldMember) = self { return true }
            return closure != nil
        }

        /// Whether the node may stay out of service until an operator acts.
        var mayLastLong: Bool {
            switch self {
            case .closed, .waiting(.promisedCopy), .waiting(.noAnswer), .waiting(.oldMember): true
            case .open, .undecided, .waiting(.searching): false
            }
        }
    }

    static func verdict(_ facts: Facts, after previous: Verdict) -> Verdict {
        if let closure = previous.closure, !hasObtained(closure.lacking, facts) { return .closed(updated(closure, facts)) }
        if let advice = oldMember(facts, after: previous) { return .waiting(.oldMember(advice)) }
        let timedVerdict = wait(facts).map(Verdict.waiting)
        if facts.hasSharedRecords { return timedVerdict ?? .open }
        // A pull that is under way may still show that this node belongs to a working cluster.
        if facts.peers.contains(where: \.isPending) { return timedVerdict ?? .undecided }
        if let closure = closure(facts) { return .closed(closure) }
        return timedVerdict ?? .open
    }

    /// What the node tells its peers. Records that end with a pod, and those of a closed node, are no reason to close another node.
    static func announcement(_ facts: Facts, _ verdict: Verdict) -> RecordLevel {
        guard facts.hasLastingFolder, !verdict.isClosed else { return .members }
        return facts.held == .guards && facts.hasTwoMembers ? .clusterGuards : facts.held
    }

    /// An empty node goes on waiting when that member stops, as it does for an upgrade. Another empty node's records don't help it.
    private static func oldMember(_ facts: Facts, after previous: Verdict) -> String? {
        if facts.hasPulled, !facts.isEmpty { return nil }
        if let advice = facts.oldMember { return advice }
        guard case .waiting(.oldMember(let advice)) = previous, facts.isEmpty, facts.hasLastingFolder else { return nil }
        return facts.hasPulled ? nil : advice
    }

    /// The peer's level alone is no proof, because the pull may be older than its records.
    private static func hasObtained(_ level: RecordLevel, _ facts: Facts) -> Bool {
        facts.peers.contains { peer in
            guard peer.pull == .done, let announced = peer.announcement.level else { return false }
            return announced >= level && facts.held >= level
        }
    }

    private static func closure(_ facts: Facts) -> Closure? {
        let failed = facts.peers.filter(\.pull.hasFailed)
        for level in RecordLevel.allCases.reversed() where level > facts.weight {
            guard let peer = failed.first(where: { $0.announcement == .holds(level) }) else { continue }
            return Closure(lacking: min(level, .guards), peer: peer.name, obstacle: obstacle(among: [peer]))
        }
        return nil
    }

    /// The advice to the operator follows the latest failure.
    private static func updated(_ closure: Closure, _ facts: Facts) -> Closure {
        guard let peer = facts.peers.first(where: { $0.name == closure.peer }), peer.pull.hasFailed else { return closure }
        return Closure(lacking: closure.lacking, peer: peer.name, obstacle: obstacle(among: [peer]))
    }

    private static func obstacle(among peers: [Peer]) -> Obstacle {
        peers.contains { $0.pull == .otherKeys } ? .otherKeys : .noTransfer
    }

    private static func wait(_ facts: Facts) -> Wait? {
        let isPulling = facts.peers.contains { $0.pull == .pending }
        if facts.awaitsPromisedCopy { return isPulling || facts.awaitsJoin ? .searching : .promisedCopy(obstacle(among: facts.peers)) }
        guard facts.isStarting, facts.hasLastingFolder, facts.isEmpty, !facts.hasTwoMembers else { return nil }
        if let address = facts.silentAddress { return facts.isEarly ? .searching : .noAnswer(from: address) }
        // Two empty nodes may meet each other before they meet their cluster.
        if facts.isEarly, !facts.peers.isEmpty { return .searching }
        return isPulling ? .searching : nil
    }
}
