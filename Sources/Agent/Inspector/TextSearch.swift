// Finds text in captures, ignoring ASCII case. Uses Knuth-Morris-Pratt, so no body can make a search slow.

/// A search term.
struct TextSearch {
    private let needle: [UInt8]
    /// For each prefix of the needle, the length of its longest proper prefix that is also its suffix.
    private var fallback: [Int]

    /// Fails for an empty text.
    init?(_ text: String) {
        guard !text.isEmpty else { return nil }
        needle = text.utf8.map(Self.fold)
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
        let first: UInt8 = needle[0] | 0x20
        for byte in bytes where matched > 0 || byte | 0x20 == first {
            matched = advance(matched, Self.fold(byte))
            if matched == needle.count { return true }
        }
        return false
    }

    private func advance(_ matched: Int, _ byte: UInt8) -> Int {
        var length: Int = matched
        while length > 0, needle[length] != byte { length = fallback[length - 1] }
        return needle[length] == byte ? length + 1 : 0
    }

    private static func fold(_ byte: UInt8) -> UInt8 { byte &- 0x41 < 26 ? byte | 0x20 : byte }
}
