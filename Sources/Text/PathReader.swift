// Splits a request's path in the most liberal way that services are known to. Everything that routes or guards by path reads it here.
//
// Services disagree: some split at "\" and "%2f" too, and some ignore the rest of a name after ";", "%23" or "%00".

/// Reads one segment after another, and reuses its buffers. The path starts with a slash and has no query.
public struct PathReader {
    /// A piece of a segment that some services take for a segment of its own.
    public struct Part {
        public enum Kind { case empty, dot, dotDot, name }

        public let kind: Kind
        /// In `bytes`.
        public let name: Range<Int>
        /// What follows the name, and some services ignore.
        public let suffix: Range<Int>
    }

    /// The current segment, decoded.
    public private(set) var bytes: [UInt8] = []
    /// A segment has at least one.
    public private(set) var parts: [Part] = []
    /// Where the segment is in the path.
    public private(set) var range = 0..<0
    /// Whether each percent sign of the segment starts an escape.
    public private(set) var isWellFormed = true
    private let keepsHashes: Bool

    /// `keepsHashes`: the service is known to take "%23" as a part of a name.
    public init(keepsHashes: Bool = false) { self.keepsHashes = keepsHashes }

    public var isEncoded: Bool { bytes.count != range.count }

    /// Whether services disagree about where the segment's name ends.
    public var isSplit: Bool { parts[0].name.count < bytes.count }

    /// A service that drops this part's suffix may drop the remaining parts with it, and go on with the next segment.
    public func hidesParts(_ part: Part) -> Bool { !part.suffix.isEmpty && part.suffix.upperBound < bytes.count }

    /// Whether some services ignore the rest of the path after this part's name.
    public func mayEndPath(_ part: Part) -> Bool { part.suffix.contains { bytes[$0] == 0 || bytes[$0] == Self.hash } }

    /// Moves to the next segment, if there is one. A final slash starts none.
    public mutating func advance(in path: Span<UInt8>) -> Bool {
        let start = range.upperBound + 1
        guard start < path.count else { return false }
        range = start..<RequestPath.segmentEnd(path, from: start)
        bytes.removeAll(keepingCapacity: true)
        parts.removeAll(keepingCapacity: true)
        isWellFormed = PercentText.decode(path.extracting(range), into: &bytes)
        var first = 0
        for index in 0...bytes.count where index == bytes.count || bytes[index] == RequestPath.slash || bytes[index] == Self.backslash {
            parts.append(part(first..<index))
            first = index + 1
        }
        return true
    }

    static let backslash = UInt8(ascii: "\\")
    static let dot = UInt8(ascii: ".")
    private static let hash = UInt8(ascii: "#")

    static func endsName(_ byte: UInt8) -> Bool { byte == UInt8(ascii: ";") || byte == hash || byte == 0 }

    private func part(_ whole: Range<Int>) -> Part {
        let name = whole.prefix { !Self.endsName(bytes[$0]) || keepsHashes && bytes[$0] == Self.hash }
        let isName = name.count > 2 || name.contains { bytes[$0] != Self.dot }
        let kind: Part.Kind = isName ? .name : name.isEmpty ? .empty : name.count == 1 ? .dot : .dotDot
        return Part(kind: kind, name: name, suffix: name.upperBound..<whole.upperBound)
    }
}
