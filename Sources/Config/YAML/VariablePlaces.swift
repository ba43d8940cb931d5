// Where the values of environment variables stand in an expanded text.

/// The places of all variables, in order.
package struct VariablePlaces: Equatable, Sendable {
    struct Place: Equatable, Sendable {
        let range: Range<Int>
        let line: Int
        let kind: YAMLNode.Variable
    }

    var places: [Place] = []

    /// Those that lie between the two indices, or touch one of them.
    func between(_ start: Int, _ end: Int) -> ArraySlice<Place> {
        var low = 0
        var high = places.count
        while low < high {
            let middle = (low + high) / 2
            if places[middle].range.upperBound < start { low = middle + 1 } else { high = middle }
        }
        return places[low...].prefix { $0.range.lowerBound <= end }
    }

    /// A shell's default can also break the syntax, as a lone "-" does.
    func explaining(_ error: YAMLError) -> YAMLError {
        guard places.contains(where: { $0.kind == .shellDefault && $0.line == error.position.line }) else { return error }
        return YAMLError("\(error.message) (\(Placeholder.shellDefault.advice))", at: error.position)
    }
}
