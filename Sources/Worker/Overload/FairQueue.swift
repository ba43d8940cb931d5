// A queue for each class, served round robin. Pure.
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

    /// A class is in `order` exactly while it is in `lines`. Its line may be empty until its turn comes.
    private var lines: [QueueClass: Line] = [:]
    private var order = Deque<QueueClass>()
    private(set) var count = 0

    var isEmpty: Bool { count == 0 }

    /// When the class's oldest entry came. Nil if it has none.
    func oldest(of queueClass: QueueClass) -> Instant? { lines[queueClass]?.entries.first?.since }

    /// Whether any class's queue is long.
    func hasLongWait(at now: Instant) -> Bool {
        lines.values.contains { now - ($0.entries.first?.since ?? now) >= Self.longWait }
    }

    /// The class with the most entries.
    var longest: QueueClass? { lines.max { $0.value.entries.count < $1.value.entries.count }?.key }

    mutating func append(_ element: Element, of queueClass: QueueClass, at now: Instant) {
        if lines[queueClass] == nil { order.append(queueClass) }
        lines[queueClass, default: Line()].entries.append(Entry(element: element, since: now))
        count += 1
    }

    /// The entry whose turn it is.
    mutating func take(at now: Instant, skipping isSkipped: (QueueClass) -> Bool = { _ in false }) -> Entry? {
        for _ in 0..<order.count {
            guard let queueClass = order.popFirst() else { break }
            let entry = isSkipped(queueClass) ? nil : lines[queueClass]?.take(at: now)
            if oldest(of: queueClass) == nil { lines[queueClass] = nil } else { order.append(queueClass) }
            guard let entry else { continue }
            count -= 1
            return entry
        }
        return nil
    }

    mutating func takeOldest(of queueClass: QueueClass) -> Entry? {
        guard let entry = lines[queueClass]?.entries.popFirst() else { return nil }
        count -= 1
        return entry
    }

    /// Takes each class's oldest entries, as long as they meet the condition.
    mutating func takeOldest(while isOver: (Entry) -> Bool) -> [Entry] {
        var taken: [Entry] = []
        for queueClass in Array(lines.keys) {
            while let first = lines[queueClass]?.entries.first, isOver(first), let entry = takeOldest(of: queueClass) {
                taken.append(entry)
            }
        }
        return taken
    }
}
