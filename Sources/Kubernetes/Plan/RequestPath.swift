// The ways in which a service may read a request's path. A request is routed only if they all lead to the same backend.

/// Readings of a path without its query.
enum RequestPath {
    static let slash = UInt8(ascii: "/")
    private static let dot = UInt8(ascii: ".")
    private static let percent = UInt8(ascii: "%")
    private static let semicolon = UInt8(ascii: ";")
    private static let backslash = UInt8(ascii: "\\")

    /// Whether every service reads the path as it is written. Nearly all paths are, and routing them allocates nothing.
    static func isPlain(_ path: Span<UInt8>) -> Bool {
        var previous: UInt8 = 0
        for index in path.indices {
            let byte = path[index]
            if byte == percent || byte == semicolon || byte == backslash || (previous == slash && (byte == slash || byte == dot)) {
                return false
            }
            previous = byte
        }
        return true
    }

    /// Decodes percent escapes. With `keepingSlashes`, an escaped slash stays a part of its segment.
    static func decoded(_ path: [UInt8], keepingSlashes: Bool) -> [UInt8] {
        var result: [UInt8] = []
        var index = 0
        while index < path.count {
            if path[index] == percent, index + 2 < path.count, let high = digit(path[index + 1]), let low = digit(path[index + 2]),
                !keepingSlashes || high << 4 | low != slash
            {
                result.append(high << 4 | low)
                index += 3
            } else {
                result.append(path[index])
                index += 1
            }
        }
        return result
    }

    /// The most lenient reading: backslashes and escaped slashes separate segments, and parameters, empty segments and "." are dropped.
    /// Nil if a segment is "..", because services disagree about what it removes.
    static func loose(_ path: [UInt8]) -> [UInt8]? {
        let segments = decoded(path, keepingSlashes: false).split(omittingEmptySubsequences: false) { $0 == slash || $0 == backslash }
            .map { Array($0.prefix { $0 != semicolon }) }
        if segments.contains([dot, dot]) { return nil }
        let isVoid: ([UInt8]) -> Bool = { $0.isEmpty || $0 == [dot] }
        return segments.filter { !isVoid($0) }.flatMap { [slash] + $0 } + (segments.last.map(isVoid) == true ? [slash] : [])
    }

    private static func digit(_ byte: UInt8) -> UInt8? { Character(UnicodeScalar(byte)).hexDigitValue.map { UInt8($0) } }
}
