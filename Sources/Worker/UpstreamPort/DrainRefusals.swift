// Decides when a drained node admits one of our listeners. Pure.
//
// A refusal sends an agent to another address, if it has one. An agent that returns has none, or its proxy keeps choosing this node.

import PikoBase

/// The listeners that this node has refused during its drain.
struct DrainRefusals {
    /// One attempt to open a tunnel.
    struct Attempt {
        let endpoint: String
        let listener: UInt32
        /// Whether the listener opens several tunnels to this URL. Its second tunnel then looks like the first one's return.
        let isRedundant: Bool
    }

    /// Who serves the attempt's endpoint.
    enum Service {
        /// A session at this node, which the attempt is most likely to replace.
        case here
        case elsewhere
        case nowhere
    }

    enum Verdict {
        case admit
        case refuse
        /// The other workers must count this refusal too.
        case refuseAndCount
    }

    /// An agent avoids an address that has refused it for just as long.
    private var refusals = ListenerCounts(lifetime: .seconds(300))

    mutating func judge(_ attempt: Attempt, served service: Service, now: Instant) -> Verdict {
        // A listener that is moving away has not come back. If it does after an outage, it may well have another node.
        if service == .here { return .refuse }
        let due = attempt.isRedundant ? 3 : 1
        let hasReturned = refusals.count(attempt.listener, of: attempt.endpoint, now: now) >= due
        if service == .nowhere, hasReturned { return .admit }
        if count(attempt.listener, of: attempt.endpoint, now: now) { return .refuseAndCount }
        // With a full table, no listener could be seen to return.
        return service == .nowhere ? .admit : .refuse
    }

    /// Counts a refusal. Returns false if the table is full.
    mutating func count(_ listener: UInt32, of endpoint: String, now: Instant) -> Bool { refusals.add(listener, of: endpoint, now: now) }
}
