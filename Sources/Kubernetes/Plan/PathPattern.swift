// The paths of Ingresses that other controllers read as regular expressions. Piko serves none, but must not let their requests fall to
// the backend of a shorter path. Pure.

internal import PikoText

/// What all paths that match a pattern have in common.
struct PathPattern: Equatable {
    private static let quantifiers: Set<Character> = ["*", "?", "+", "{"]
    private static let operators = quantifiers.union("([|^$\\")

    /// The text that they all start with.
    let prefix: String
    /// Whether they all have a slash, or their end, after `prefix`.
    let endsAtSegment: Bool
    /// Whether the rest of the pattern spells out names, as in "/(admin|staff)". It then covers only a part of what is below `prefix`.
    let isSelective: Bool

    /// Nil for a plain path. Unless `mayBeRegex`, only characters that no plain path has make a pattern.
    init?(_ path: String, mayBeRegex: Bool) {
        let hasOperator = path.contains { $0 != "+" && Self.operators.contains($0) } || path.firstRange(of: ".+") != nil
        guard path.contains(where: { $0 == "*" || $0 == "?" || $0 == "\\" }) || (mayBeRegex && hasOperator) else { return nil }
        let text = path.replacing("\\.", with: ".")
        var literal = text.prefix { !Self.operators.contains($0) }
        let next = text[literal.endIndex...].first
        if next == "|" {
            literal = literal.prefix(1)
        } else if let next, Self.quantifiers.contains(next), literal.count > 1 {
            // A quantifier applies to the character before it.
            literal.removeLast()
        }
        let rest = text[literal.endIndex...]
        prefix = String(literal)
        endsAtSegment = ["$", "(/|$)", "($|/)", "(/.*)"].contains { rest.starts(with: $0) }
        isSelective = rest.contains { $0.isLetter || $0.isNumber }
    }
}
