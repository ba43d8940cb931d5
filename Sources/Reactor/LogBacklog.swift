// The log lines that their reader has not taken yet. Does no I/O.

internal import PikoMemory

/// A bounded queue of whole lines. Access lines are written last and dropped first.
package final class LogBacklog {
    package enum Kind {
        case access
        /// Any other line, such as a warning or an audit line.
        case event
    }

    private final class Queue {
        var bytes = ByteBuffer()
    }

    private static let newline = UInt8(ascii: "\n")
    /// A backlog that has grown beyond this gives its memory back once it is empty.
    private static let keptBytesMax = 65_536

    package var bytesMax: Int
    @safe @exclusivity(unchecked) package private(set) var byteCount = 0
    /// The end of a line whose start is written. Nothing may overtake it.
    private let begun = Queue()
    private let events = Queue()
    private let access = Queue()
    private var hasGrown = false

    package init(bytesMax: Int) { self.bytesMax = bytesMax }

    package var isEmpty: Bool { byteCount == 0 }

    /// Returns the number of lines that were dropped: this one, or access lines that made room for it.
    package func add(_ line: Span<UInt8>, as kind: Kind) -> Int {
        var dropped = 0
        while byteCount + line.count > bytesMax {
            guard kind == .event, !access.bytes.isEmpty else { return dropped + 1 }
            dropOldestLine(of: access)
            dropped += 1
        }
        let queue = kind == .event ? events : access
        queue.bytes.append(line)
        byteCount += line.count
        if byteCount > Self.keptBytesMax { hasGrown = true }
        return dropped
    }

    /// Offers pieces of whole lines to `write`, which returns how many bytes it took, until it takes none.
    package func drain(pieceMax: Int, into write: (Span<UInt8>) -> Int) {
        while let queue = next {
            let length = Self.pieceLength(of: queue.bytes.span, max: pieceMax)
            let taken = queue.bytes.withSpan(0..<length) { write($0) }
            if taken == 0 { return }
            let endsLine = queue.bytes.span[taken - 1] == Self.newline
            queue.bytes.consume(taken)
            byteCount -= taken
            if !endsLine, queue !== begun { keepRestOfLine(in: queue) }
        }
        guard exchange(&hasGrown, with: false) else { return }
        events.bytes.releaseIfEmpty()
        access.bytes.releaseIfEmpty()
    }

    /// Drops all lines that are not begun, and returns their number.
    package func dropAll() -> Int {
        var dropped = 0
        for queue in [events, access] {
            while !queue.bytes.isEmpty {
                dropOldestLine(of: queue)
                dropped += 1
            }
        }
        return dropped
    }

    private var next: Queue? {
        if !begun.bytes.isEmpty { return begun }
        if !events.bytes.isEmpty { return events }
        return access.bytes.isEmpty ? nil : access
    }

    private func dropOldestLine(of queue: Queue) {
        let length = Self.firstLineLength(of: queue.bytes.span)
        queue.bytes.consume(length)
        byteCount -= length
    }

    private func keepRestOfLine(in queue: Queue) {
        let length = Self.firstLineLength(of: queue.bytes.span)
        queue.bytes.withSpan(0..<length) { begun.bytes.append($0) }
        queue.bytes.consume(length)
    }

    private static func firstLineLength(of bytes: Span<UInt8>) -> Int {
        var index = 0
        while index < bytes.count - 1, bytes[index] != newline { index += 1 }
        return min(index + 1, bytes.count)
    }

    /// A piece ends with a line, unless its first line is too long.
    private static func pieceLength(of bytes: Span<UInt8>, max: Int) -> Int {
        if bytes.count <= max { return bytes.count }
        var length = max
        while length > 0, bytes[length - 1] != newline { length -= 1 }
        return length > 0 ? length : max
    }
}
