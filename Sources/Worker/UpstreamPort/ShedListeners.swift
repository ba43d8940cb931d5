// The listeners that rebalancing has just sent away from this node. Pure.
//
// An agent answers a go-away by reconnecting to the same address, as a live upgrade needs. One refusal makes it try another address.

import PikoBase

/// Each worker has a copy, because the listener's next attempt may reach any of them.
struct ShedListeners {
    private struct Key: Hashable {
        let endpoint: String
        let listener: UInt32
    }

    static let countMax = 16_384
    /// Behind a load balancer, the listener may never come back.
    static let lifetime = Duration.seconds(30)

    private var deadlines: [Key: Instant] = [:]
    private var nextSweep = Instant(nanoseconds: 0)

    /// Returns false if there is no room. The listener may then come back, and be sent away again.
    mutating func insert(_ listener: UInt32, of endpoint: String, now: Instant) -> Bool {
        if now >= nextSweep {
            deadlines = deadlines.filter { now < $0.value }
            nextSweep = now + Self.lifetime
        }
        guard deadlines.count < Self.countMax else { return false }
        deadlines[Key(endpoint: endpoint, listener: listener)] = now + Self.lifetime
        return true
    }

    /// Returns whether the listener was due a refusal.
    @discardableResult
    mutating func remove(_ listener: UInt32, of endpoint: String, now: Instant) -> Bool {
        guard let deadline = deadlines.removeValue(forKey: Key(endpoint: endpoint, listener: listener)) else { return false }
        return now < deadline
    }
}
