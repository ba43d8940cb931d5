// Patterns in which each "*" stands for any text, including none. `Wildcard` has the other meanings of "*".

/// Compares bytes exactly.
public struct Glob: Sendable {
    private let text: [UInt8]
    private let parts: [ArraySlice<UInt8>]

    public init(_ text: some Sequence<UInt8>) {
        self.text = Array(text)
        parts = self.text.split(separator: UInt8(ascii: "*"), omittingEmptySubsequences: false)
    }

    public var isExact: Bool { parts.count == 1 }

    /// Whether some name matches both.
    public func overlaps(_ other: Glob) -> Bool {
        if isExact || other.isExact { return covers(other) || other.covers(self) }
        let ends = zip(parts[parts.count - 1].reversed(), other.parts[other.parts.count - 1].reversed())
        return zip(parts[0], other.parts[0]).allSatisfy(==) && ends.allSatisfy(==)
    }

    public func matches(_ name: ArraySlice<UInt8>) -> Bool {
        guard !isExact else { return name.elementsEqual(text) }
        guard name.starts(with: parts[0]) else { return false }
        var rest = name.dropFirst(parts[0].count)
        for part in parts.dropFirst().dropLast() where !part.isEmpty {
            guard let found = rest.firstRange(of: part) else { return false }
            rest = rest[found.upperBound...]
        }
        return rest.reversed().starts(with: parts[parts.count - 1].reversed())
    }

    /// Only a wildcard can match the other's "*", so the other's text stands for all of its names.
    public func covers(_ other: Glob) -> Bool { matches(other.text[...]) }
}
