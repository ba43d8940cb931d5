// Finds the paths that a service could read as leading out of the prefix that the agent puts in front of them.

/// More lenient than `RequestPath.isWithin`, because a refused path has no other way to the service.
public enum PathClimb {
    /// Each proxy or framework on the way may decode once. A path with more layers of escapes is refused.
    private static let decodingsMax = 4
    /// The slash, the backslash and their Unicode compatibility forms.
    private static let separators: Set<Unicode.Scalar> = ["/", "\\", "\u{FF0F}", "\u{FF3C}", "\u{FE68}"]
    /// `RequestPath.mayClimb` reads it both ways: as the end of a name, and as nothing.
    private static let invisible: Unicode.Scalar = "\u{200B}"

    /// Whether some service could take a segment for "..". The path has no query.
    public static func isPossible(in path: Span<UInt8>) -> Bool {
        guard needsDecoding(path) else { return false }
        var bytes = path.indices.map { path[$0] }
        for _ in 0...decodingsMax {
            let decoded = decodingObsoleteForms(PercentText.decodeLeniently(bytes))
            if decoded == bytes { return hasClimbingSegment(String(decoding: bytes, as: UTF8.self)) }
            bytes = decoded
        }
        return true
    }

    /// Spares nearly all requests an allocation.
    private static func needsDecoding(_ path: Span<UInt8>) -> Bool {
        var previous: UInt8 = 0
        for index in path.indices {
            let byte = path[index]
            if byte == PercentText.sign || byte >= 0x7f { return true }
            if byte == PathReader.dot, previous == PathReader.dot { return true }
            previous = byte
        }
        return false
    }

    /// Decodes IIS's "%u002e", and ASCII that is written as two bytes of UTF-8.
    private static func decodingObsoleteForms(_ bytes: [UInt8]) -> [UInt8] {
        var decoded: [UInt8] = []
        var rest = bytes[...]
        while let byte = rest.popFirst() {
            if byte == PercentText.sign, let scalar = wideEscape(rest) {
                decoded += scalar.utf8
                rest.removeFirst("u002e".utf8.count)
            } else if byte == 0xc0 || byte == 0xc1, let next = rest.first, UTF8.isContinuation(next) {
                decoded.append((byte & 1) << 6 | next & 0x3f)
                rest.removeFirst()
            } else {
                decoded.append(byte)
            }
        }
        return decoded
    }

    private static func wideEscape(_ text: ArraySlice<UInt8>) -> Unicode.Scalar? {
        guard let mark = text.first, ASCII.lowercased(mark) == UInt8(ascii: "u") else { return nil }
        guard let pair = Hex.decode(text.dropFirst().prefix(4)), pair.count == 2 else { return nil }
        return Unicode.Scalar(UInt16(pair[0]) << 8 | UInt16(pair[1]))
    }

    private static func hasClimbingSegment(_ path: String) -> Bool {
        path.unicodeScalars.map { mayBeDropped($0) ? invisible : $0 }.split(whereSeparator: separators.contains).contains { segment in
            // Dots after a letter or a digit belong to a name, as in "Wait...".
            let start = segment.prefix { !isLetterOrDigit($0) }
            // Here, a letter of any script counts like one of ASCII.
            let letter = start.count < segment.count ? "a" : ""
            return RequestPath.mayClimb(String(String.UnicodeScalarView(start)) + letter)
        }
    }

    /// Some services drop control characters, invalid bytes or invisible characters.
    private static func mayBeDropped(_ scalar: Unicode.Scalar) -> Bool {
        scalar.value < 0x20 || scalar == "\u{FFFD}" || scalar.properties.isDefaultIgnorableCodePoint
    }

    private static func isLetterOrDigit(_ scalar: Unicode.Scalar) -> Bool {
        scalar.isASCII ? ASCII.isAlphanumeric(UInt8(scalar.value)) : scalar.properties.isAlphabetic
    }
}
