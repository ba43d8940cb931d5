// A queue that gives its elements out at either end, in amortised constant time.

/// An emptied queue keeps only a little memory.
public struct Deque<Element> {
    @usableFromInline var elements: [Element?] = []
    @usableFromInline var next = 0

    @inlinable public init() {}

    @inlinable public var isEmpty: Bool { next == elements.count }
    @inlinable public var count: Int { elements.count - next }
    @inlinable public var first: Element? { isEmpty ? nil : elements[next] }

    @inlinable public mutating func append(_ element: Element) { elements.append(element) }

    @inlinable public mutating func popLast() -> Element? { count > 1 ? elements.removeLast() : popFirst() }

    @inlinable public mutating func popFirst() -> Element? {
        guard !isEmpty else { return nil }
        let element = elements[next].take()
        next += 1
        if isEmpty {
            elements.removeAll(keepingCapacity: elements.capacity <= 128)
            next = 0
        } else if next >= max(1_024, count) {
            elements.removeFirst(next)
            next = 0
        }
        return element
    }
}
