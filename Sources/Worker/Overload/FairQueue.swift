// A queue for each party, served round robin. Pure.
//
// In a long queue, the oldest clients are about to give up. So the newest mostly go first there, and some succeed instead of none.

import PikoBase

/// Work that waits for a busy worker.
struct FairQueue<Element> {
    struct Entry {
        let element: Element
        let since: Instant
    }

    private struct Line {
        var entries = Deque<Entry>()
        var takes = 0

        mutating func take(at now: Instant) -> Entry? {
            guard let oldest = entries.first, now - oldest.since >= FairQueue.longWait else { return entries.popFirst() }
            takes += 1
            return takes.isMultiple(of: FairQueue.oldestEvery) ? entries.popFirst() : entries.popLast()
        }
    }

    /// A queue is long if its oldest entry has waited for this time.
    static var longWait: Duration { .seconds(1) }
    /// A long queue still serves its oldest entry this often, so that patient clients don't starve.
    private static var oldestEvery: Int { 8 }

    /// A party is in `order` exactly while it is in `lines`. Its line may be empty until its turn comes.
    private var lines: [Party: Line] = [:]
    private var order = Deque<Party>()
    private(set) var count = 0

    var isEmpty: Bool { count == 0 }

    /// When the party's oldest entry came. Nil if it has none.
    func oldest(of party: Party) -> Instant? { lines[party]?.entries.first?.since }

    /// Whether any party's queue is long.
    func hasLongWait(at now: Instant) -> Bool {
        lines.values.contains { now - ($0.entries.first?.since ?? now) >= Self.longWait }
    }

    /// The party with the most entries.
    var longest: Party? { lines.max { $0.value.entries.count < $1.value.entries.count }?.key }

    mutating func append(_ element: Element, of party: Party, at now: Instant) {
        if lines[party] == nil { order.append(party) }
        lines[party, default: Line()].entries.append(Entry(element: element, since: now))
        count += 1
    }

    /// The entry whose turn it is.
    mutating func take(at now: Instant, skipping isSkipped: (Party) -> Bool = { _ in false }) -> Entry? {
        for _ in 0..<order.count {
            guard let party = order.popFirst() else { break }
            let entry = isSkipped(party) ? nil : lines[party]?.take(at: now)
            if oldest(of: party) == nil { lines[party] = nil } else { order.append(party) }
            guard let entry else { continue }
            count -= 1
            return entry
        }
        return nil
    }

    mutating func takeOldest(of party: Party) -> Entry? {
        guard let entry = lines[party]?.entries.popFirst() else { return nil }
        count -= 1
        return entry
    }

    /// Takes each party's oldest entries, as long as they meet the condition.
    mutating func takeOldest(while isOver: (Entry) -> Bool) -> [Entry] {
        var taken: [Entry] = []
        for party in Array(lines.keys) {
            while let first = lines[party]?.entries.first, isOver(first), let entry = takeOldest(of: party) {
                taken.append(entry)
            }
        }
        return taken
    }
}
