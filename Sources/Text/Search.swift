// Searches for a run of elements. The standard library's versions would link its regular expression engine, 1.4 MB, into every program.

extension Collection where Element: Equatable {
    /// Where `part` first occurs. An empty part occurs at the start. Takes up to `count * part.count` steps, so keep `part` short.
    @inlinable package func firstRange(of part: some Collection<Element>) -> Range<Index>? {
        guard let first = part.first else { return startIndex..<startIndex }
        var rest = self[...]
        while let start = rest.firstIndex(of: first) {
            if self[start...].starts(with: part) { return start..<index(start, offsetBy: part.count) }
            rest = self[index(after: start)...]
        }
        return nil
    }
}

extension StringProtocol {
    @_disfavoredOverload package func contains(_ part: some StringProtocol) -> Bool { firstRange(of: part) != nil }

    /// The pieces between the separators, including empty ones.
    package func pieces(between separator: String) -> [SubSequence] {
        var (pieces, rest) = ([SubSequence](), self[...])
        while let found = rest.firstRange(of: separator), !found.isEmpty {
            pieces.append(rest[..<found.lowerBound])
            rest = rest[found.upperBound...]
        }
        return pieces + [rest]
    }

    package func replacing(_ part: String, with other: String) -> String { pieces(between: part).joined(separator: other) }
}
