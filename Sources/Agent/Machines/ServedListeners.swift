// What an agent serves, as it tells the processes that it has replaced. They close the connections that it would no longer permit. Pure.
//
// The text has a line for each listener: its endpoint in hexadecimal, and its `ListenerGuards.words`. It travels in several messages.

internal import PikoText

/// The endpoints of a process, with the guards of their listeners.
struct ServedListeners: Equatable {
    /// Puts the parts of one list together.
    struct Reader {
        private var text = ""
        private var nextIndex = 0

        /// Returns the list after its last part. A list that lacks a part is dropped, because its listeners would seem removed.
        mutating func read(part: String, index: Int, count: Int) -> ServedListeners? {
            if index == 0 { self = Reader() }
            guard index == nextIndex else { return nil }
            text += part
            nextIndex += 1
            guard nextIndex == count else { return nil }
            defer { self = Reader() }
            return ServedListeners(text: text)
        }
    }

    private static let partBytesMax = 32_768

    private var guards: [String: [ListenerGuards]] = [:]

    init(_ listeners: [(endpoint: String, guards: ListenerGuards)]) {
        for listener in listeners { guards[Hex.encode(listener.endpoint.utf8), default: []].append(listener.guards) }
    }

    private init(text: String) {
        for line in text.split(separator: "\n") {
            let words = line.split(separator: " ", omittingEmptySubsequences: false)
            guards[String(words[0]), default: []].append(ListenerGuards(words: words.dropFirst()))
        }
    }

    /// At least one, even without listeners.
    var messages: [HandoverMessage] {
        var text: [UInt8] = []
        for (endpoint, listeners) in guards {
            for listener in listeners { text += "\(endpoint) \(listener.words.joined(separator: " "))\n".utf8 }
        }
        let count = text.count / Self.partBytesMax + 1
        return (0..<count).map { index in
            let part = text.dropFirst(index * Self.partBytesMax).prefix(Self.partBytesMax)
            return .listeners(index: index, count: count, String(decoding: part, as: UTF8.self))
        }
    }

    func lacks(_ endpoint: String) -> Bool { guards[Hex.encode(endpoint.utf8)] == nil }

    /// Whether each of the endpoint's listeners may refuse a visitor whom the earlier guards admitted.
    func isStricter(at endpoint: String, than earlier: ListenerGuards) -> Bool {
        guards[Hex.encode(endpoint.utf8)]?.allSatisfy { $0.areStricter(than: earlier) } == true
    }
}
