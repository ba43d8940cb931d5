// What one worker has drawn from busy quotas and not used yet. Requests that are served from it write no shared memory.

/// Only a subject that uses at most half of its limit gets a reserve. Nearer the limit, every request is counted in the region.
struct QuotaReserve {
    struct Entry {
        var slot = 0
        var key: UInt64 = 0
        /// Streams that have ended, but still count in the region.
        var streams: UInt32 = 0
        /// Nanoseconds of the rate that were charged in advance.
        var time: UInt64 = 0
        /// The limit under which streams are kept; 0: none are.
        fileprivate var streamLimit: UInt32 = 0
        fileprivate var isGranted = false
        fileprivate var writes = 0
        fileprivate var since: UInt64 = 0
    }

    /// Nanoseconds after which a reserve goes back.
    static let period: UInt64 = 10_000_000
    /// The most that is charged in advance: 0.2% of a burst.
    static let timeMax: UInt64 = 2_000_000
    private static let halfBurst: UInt64 = 500_000_000
    /// With less room, a client could reach its limit within a period, and kept streams would get it refused too early.
    private static let freeStreamsMin: UInt64 = 256
    /// So many writes in a period make a subject busy.
    private static let busyWrites = 8
    private static let size = 64

    /// By slot. Of two busy subjects with the same place, one goes without a reserve.
    private var entries = [Entry](repeating: Entry(), count: size)
    private(set) var isEmpty = true

    // MARK: Granting

    /// A stream was counted in the region, which makes `open` in all.
    mutating func opened(_ slot: Int, _ key: UInt64, open: UInt64, limit: UInt32, now: UInt64) {
        guard let index = noteWrite(slot, key, now), entries[index].streamLimit == 0 || entries[index].streamLimit == limit else { return }
        let hasRoom = open <= limit / 2 && open + Self.freeStreamsMin <= limit
        entries[index].streamLimit = hasRoom ? limit : 0
        if hasRoom { grant(index) }
    }

    /// `cost` was charged in the region, which puts the subject so far `ahead` of the clock. Returns what the caller must charge in advance.
    mutating func charged(_ slot: Int, _ key: UInt64, cost: UInt64, ahead: UInt64, now: UInt64) -> UInt64 {
        guard cost <= Self.timeMax, ahead <= Self.halfBurst, let index = noteWrite(slot, key, now) else { return 0 }
        let advance = min(cost * 64, Self.timeMax - entries[index].time)
        entries[index].time += advance
        grant(index)
        return advance
    }

    /// Returns the subject's entry if the subject is busy.
    private mutating func noteWrite(_ slot: Int, _ key: UInt64, _ now: UInt64) -> Int? {
        let place = slot % Self.size
        if entries[place].isGranted { return granted(slot, key) }
        if entries[place].key != key || entries[place].slot != slot || now &- entries[place].since > Self.period {
            entries[place] = Entry(slot: slot, key: key, since: now)
        }
        entries[place].writes += 1
        return entries[place].writes >= Self.busyWrites ? place : nil
    }

    private mutating func grant(_ index: Int) {
        entries[index].isGranted = true
        isEmpty = false
    }

    private func granted(_ slot: Int, _ key: UInt64) -> Int? {
        let place = slot % Self.size
        return entries[place].isGranted && entries[place].key == key && entries[place].slot == slot ? place : nil
    }

    // MARK: Using. False means that the caller must use the region.

    mutating func takeStream(_ slot: Int, _ key: UInt64, limit: UInt32) -> Bool {
        guard let index = granted(slot, key), entries[index].streams > 0, entries[index].streamLimit == limit else { return false }
        entries[index].streams -= 1
        return true
    }

    /// A subject's tokens may have different limits. Streams of one that can't take them back would pile up.
    mutating func keepStream(_ slot: Int, _ key: UInt64, limit: UInt32) -> Bool {
        guard let index = granted(slot, key), entries[index].streamLimit == limit, entries[index].streams < limit / 8 else { return false }
        entries[index].streams += 1
        return true
    }

    mutating func takeTime(_ time: UInt64, _ slot: Int, _ key: UInt64) -> Bool {
        guard let index = granted(slot, key), entries[index].time >= max(time, 1) else { return false }
        entries[index].time -= time
        return true
    }

    mutating func keepTime(_ time: UInt64, _ slot: Int, _ key: UInt64) -> Bool {
        guard let index = granted(slot, key), entries[index].time > 0, time <= Self.timeMax - entries[index].time else { return false }
        entries[index].time += time
        return true
    }

    /// Ends all reserves, and returns what must go back to the region.
    mutating func removeAll() -> [Entry] {
        let left = entries.filter(\.isGranted)
        for entry in left { entries[entry.slot % Self.size] = Entry() }
        isEmpty = true
        return left
    }
}
