// The order in which handshakes get their steps. Pure.
//
// A handshake holds about 40 KB of buffers from its first step to its last. So those that have begun go first: a burst then has only as
// many in progress as one round trip needs, and an overloaded worker completes handshakes instead of beginning ones that will time out.
// In a long queue, the oldest clients are about to give up. So the newest goes first then, and some succeed instead of none.

/// Begun and new handshakes.
struct HandshakeQueue<Element> {
    private struct Line {
        private var elements: [Element?] = []
        private var next = 0

        var isEmpty: Bool { next == elements.count }

        var count: Int { elements.count - next }
        var first: Element? { isEmpty ? nil : elements[next] }

        mutating func append(_ element: Element) { elements.append(element) }

        mutating func takeNewest() -> Element? { count > 1 ? elements.removeLast() : take() }

        mutating func take() -> Element? {
            guard !isEmpty else { return nil }
            let element = elements[next].take()
            next += 1
            if isEmpty {
                elements.removeAll(keepingCapacity: elements.count <= 64)
                next = 0
            } else if next >= 1_024 {
                elements.removeFirst(next)
                next = 0
            }
            return element
        }
    }

    /// A new handshake is overtaken this often at most, so that peers that send byte by byte cannot starve it.
    private static var overtakingMax: Int { 8 }
    /// About a second of work.
    private static var longCount: Int { 1_024 }

    private var fresh = Line()
    private var begun = Line()
    private var overtaken = 0

    var isEmpty: Bool { fresh.isEmpty && begun.isEmpty }

    mutating func append(_ element: Element, hasBegun: Bool) {
        if hasBegun { begun.append(element) } else { fresh.append(element) }
    }

    /// Drops the oldest new handshakes while they are over, because a long queue never reaches them.
    mutating func dropOldest(while isOver: (Element) -> Bool) {
        while let first = fresh.first, isOver(first) { _ = fresh.take() }
    }

    mutating func take() -> Element? {
        if !begun.isEmpty, fresh.isEmpty || overtaken < Self.overtakingMax {
            if !fresh.isEmpty { overtaken += 1 }
            return begun.take()
        }
        overtaken = 0
        return fresh.count > Self.longCount ? fresh.takeNewest() : fresh.take()
    }
}
