// Finds text in captures, ignoring ASCII case. Uses Knuth-Morris-Pratt, so no body can make a search slow.

import PikoText

/// A search term.
struct TextSearch {
    private let needle: [UInt8]
    /// For each prefix of the needle, the length of its longest proper prefix that is also its suffix.
    private var fallback: [Int]

    /// Fails for an empty text.
    init?(_ text: String) {
        guard !text.isEmpty else { return nil }
        needle = ASCII.lowercased(text.utf8)
        fallback = [0]
        for byte in needle.dropFirst() { fallback.append(advance(fallback[fallback.count - 1], byte)) }
    }

    func matches(_ capture: Capture) -> Bool {
        matches(capture.request) || matches(capture.response) || capture.error.map { isFound(in: Array($0.utf8)) } == true
    }

    func isFound(in bytes: [UInt8]) -> Bool {
        var matched: Int = 0
        return scan(bytes, &matched)
    }

    private func matches(_ message: CapturedMessage) -> Bool {
        var matched: Int = 0
        return isFound(in: message.head) || message.pieces.contains { scan($0.bytes, &matched) } || isFound(in: message.trailers)
    }

    private func scan(_ bytes: [UInt8], _ matched: inout Int) -> Bool {
        let first = needle[0]
        for byte in bytes where matched > 0 || ASCII.lowercased(byte) == first {
            matched = advance(matched, ASCII.lowercased(byte))
            if matched == needle.count { return true }
        }
        return false
    }

    private func advance(_ matched: Int, _ byte: UInt8) -> Int {
        var length: Int = matched
        while length > 0, needle[length] != byte { length = fallback[length - 1] }
        return needle[length] == byte ? length + 1 : 0
    }
}
