// Questions about a request's path that need no table of routes.

/// A path starts with a slash and has no query.
public enum RequestPath {
    @inlinable public static var slash: UInt8 { UInt8(ascii: "/") }

    /// Whether every service reads the path as it is written. Nearly all paths are, and they need no `PathReader`.
    public static func isPlain(_ path: Span<UInt8>) -> Bool {
        var previous: UInt8 = 0
        for index in path.indices {
            let byte = path[index]
            if byte == PercentText.sign || byte == PathReader.backslash || PathReader.endsName(byte) { return false }
            if previous == slash, byte == slash || byte == PathReader.dot { return false }
            previous = byte
        }
        return true
    }

    /// The index of the next slash, or the path's end.
    @inlinable public static func segmentEnd(_ path: Span<UInt8>, from start: Int) -> Int {
        var end = start
        while end < path.count, path[end] != slash { end += 1 }
        return end
    }

    /// The decoded segments as file names, without the empty ones. Nil if one is malformed, is "." or "..", or can't be a file's name.
    public static func segments(of path: [UInt8]) -> [String]? {
        guard path.first == slash else { return nil }
        var (reader, names) = (PathReader(), [String]())
        while reader.advance(in: path.span) {
            guard let name = text(reader), name != ".", name != "..", !reader.bytes.contains(where: { $0 == slash || $0 == 0 }) else {
                return nil
            }
            if !name.isEmpty { names.append(name) }
        }
        return names
    }

    /// Whether the path starts with `folder`, and no service can read it as leading out again. Guards rely on this, so it also allows
    /// for services that decode twice, trim names, normalise Unicode or take the rest for an absolute path.
    public static func isWithin(_ path: [UInt8], folder: some Sequence<UInt8>) -> Bool {
        guard path.first == slash, path.starts(with: folder) else { return false }
        var reader = PathReader()
        while reader.advance(in: path.span) {
            guard let name = text(reader), !mayClimb(name), !hasEscapes(reader.bytes), !reader.parts.contains(where: { $0.kind == .empty }),
                reader.bytes.allSatisfy({ $0 >= 0x20 && $0 != 0x7f && $0 != PathReader.backslash })
            else { return false }
        }
        return true
    }

    private static func text(_ reader: PathReader) -> String? {
        reader.isWellFormed ? String(validating: reader.bytes, as: UTF8.self) : nil
    }

    /// IIS also decodes "%u002e".
    private static func hasEscapes(_ bytes: [UInt8]) -> Bool {
        zip(bytes, bytes.dropFirst()).contains { $0 == PercentText.sign && (Hex.value($1) != nil || "uU".utf8.contains($1)) }
    }

    /// Two dots are harmless only before a letter or a digit, as in "[...slug].js". Anything else ends the name for some service.
    static func mayClimb(_ name: String) -> Bool {
        var dots = 0
        for scalar in name.unicodeScalars {
            switch scalar {
            // Unicode's compatibility forms of "." and "..".
            case ".", "\u{2024}", "\u{FE52}", "\u{FF0E}": dots += 1
            case "\u{2025}", "\u{FE30}": dots += 2
            case _ where scalar.isASCII && ASCII.isAlphanumeric(UInt8(scalar.value)): dots = 0
            case _ where dots >= 2: return true
            // Some services drop invisible characters, which would join two dots.
            default: if !scalar.properties.isDefaultIgnorableCodePoint { dots = 0 }
            }
        }
        return dots >= 2
    }
}
