// Counts what has lately happened to each listener at this node, such as refusals. Pure.

import PikoBase

/// Each worker has a copy, because a listener's next attempt may reach any of them.
struct ListenerCounts {
    private struct Key: Hashable {
        let endpoint: ExactName
        let listener: UInt32
    }

    private struct Entry {
        let count: Int
        let expiry: Instant
    }

    static let listenersMax = 16_384
    private static let sweepInterval = Duration.seconds(30)

    /// How long a count lasts after its latest rise.
    private let lifetime: Duration
    private var entries: [Key: Entry] = [:]
    private var nextSweep = Instant(nanoseconds: 0)

    init(lifetime: Duration) { self.lifetime = lifetime }

    func count(_ listener: UInt32, of endpoint: String, now: Instant) -> Int {
        guard let entry = entries[Key(endpoint: ExactName(endpoint), listener: listener)], now < entry.expiry else { return 0 }
        return entry.count
    }

    /// Adds one to the listener's count. Returns false if there is no room for another listener.
    mutating func add(_ listener: UInt32, of endpoint: String, now: Instant) -> Bool {
        if now >= nextSweep {
            entries = entries.filter { now < $0.value.expiry }
            nextSweep = now + Self.sweepInterval
        }
        let key = Key(endpoint: ExactName(endpoint), listener: listener)
        guard entries.count < Self.listenersMax || entries[key] != nil else { return false }
        entries[key] = Entry(count: count(listener, of: endpoint, now: now) + 1, expiry: now + lifetime)
        return true
    }

    /// Returns whether the listener had a count.
    @discardableResult
    mutating func remove(_ listener: UInt32, of endpoint: String, now: Instant) -> Bool {
        defer { entries[Key(endpoint: ExactName(endpoint), listener: listener)] = nil }
        return count(listener, of: endpoint, now: now) > 0
    }
}
