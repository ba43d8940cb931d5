// The order in which handshakes get their steps. Pure.
//
// A handshake holds about 40 KB of buffers from its first step to its last. So those that have begun go first: a burst then has only as
// many in progress as one round trip needs, and an overloaded worker completes handshakes instead of beginning ones that will time out.
// In a long queue, the oldest clients are about to give up. So the newest goes first then, and some succeed instead of none.

internal import PikoBase

/// Begun and new handshakes.
struct HandshakeQueue<Element> {
    /// A new handshake is overtaken this often at most, so that peers that send byte by byte cannot starve it.
    private static var overtakingMax: Int { 8 }
    /// About a second of work.
    private static var longCount: Int { 1_024 }

    private var fresh = Deque<Element>()
    private var begun = Deque<Element>()
    private var overtaken = 0

    var isEmpty: Bool { fresh.isEmpty && begun.isEmpty }
    var count: Int { fresh.count + begun.count }

    mutating func append(_ element: Element, hasBegun: Bool) {
        if hasBegun { begun.append(element) } else { fresh.append(element) }
    }

    /// Drops the oldest new handshakes while they are over, because a long queue never reaches them.
    mutating func dropOldest(while isOver: (Element) -> Bool) {
        while let first = fresh.first, isOver(first) { _ = fresh.popFirst() }
    }

    mutating func take() -> Element? {
        if !begun.isEmpty, fresh.isEmpty || overtaken < Self.overtakingMax {
            if !fresh.isEmpty { overtaken += 1 }
            return begun.popFirst()
        }
        overtaken = 0
        return fresh.count > Self.longCount ? fresh.popLast() : fresh.popFirst()
    }
}
