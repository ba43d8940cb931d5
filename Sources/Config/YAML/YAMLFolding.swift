// Plain and quoted scalars over several lines, as PyYAML, Ansible and Helm write long values (YAML 1.2 section 6.5).
//
// We are stricter than the standard, so that a slip of indentation or a missing comma stays an error.

extension YAMLCursor {
    /// Where a scalar stands.
    enum Surroundings {
        case block, flowMap, flowList
    }

    /// Reads a plain value with the lines that continue it. The cursor is left behind the text.
    mutating func plainValue(in surroundings: Surroundings) throws(YAMLError) -> String {
        let inFlow = surroundings != .block
        var text = try plain(inFlow: inFlow)
        // Between square brackets, a second line is more often an item that lacks its comma.
        guard !limits.isStrict, surroundings != .flowList else { return text }
        while true {
            let end = place
            guard let line = try plainContinuation(inFlow: inFlow) else {
                place = end
                return text
            }
            text += line
        }
    }

    /// The next line of a plain value, behind its folded line break. Nil if the value has ended; the cursor is then anywhere.
    private mutating func plainContinuation(inFlow: Bool) throws(YAMLError) -> String? {
        skipBlanks()
        guard byte == UInt8(ascii: "\n") else { return nil }
        let blankLines = skipLineBreaks()
        guard isAtContinuation, byte != UInt8(ascii: "#"), !isAtListMark else { return nil }
        let text = try plainText(inFlow: inFlow, refusesColon: false)
        let end = at
        skipBlanks()
        let isKey = byte == UInt8(ascii: ":")
        guard !text.isEmpty, !isKey else { return nil }
        at = end
        return (blankLines == 0 ? " " : String(repeating: "\n", count: blankLines)) + text
    }

    /// Reads a quoted value. The cursor is at its quote, and is left behind the closing one.
    mutating func quotedValue(in surroundings: Surroundings) throws(YAMLError) -> String {
        let start = position()
        let quote = byte
        var text: [UInt8] = []
        at += 1
        var end = try quotedLine(quote, into: &text)
        while end != .quote {
            guard !limits.isStrict else { throw YAMLError("the quote is not closed on its line", at: start) }
            let blankLines = skipLineBreaks()
            guard isAtContinuation else { throw Self.openQuote(at: start) }
            if blankLines == 0, end == .lineBreak { text.append(UInt8(ascii: " ")) }
            text += repeatElement(UInt8(ascii: "\n"), count: blankLines)
            end = try quotedLine(quote, into: &text)
        }
        // Otherwise, that quote was meant to open another value.
        guard line == start.line || isAtEndOfValue(in: surroundings) else { throw Self.openQuote(at: start) }
        return String(decoding: text, as: UTF8.self)
    }

    private static func openQuote(at start: TextPosition) -> YAMLError {
        YAMLError("the quote is not closed; close it, or indent the lines that continue the text", at: start)
    }

    private mutating func isAtEndOfValue(in surroundings: Surroundings) -> Bool {
        let end = at
        defer { at = end }
        skipBlanks()
        return isLineOver || surroundings != .block && ",]}".utf8.contains(byte)
    }

    /// Moves from a line's end to the first text after it. Returns the number of blank lines between them.
    private mutating func skipLineBreaks() -> Int {
        var breaks = 0
        while byte == UInt8(ascii: "\n") {
            passLineEnd()
            skipBlanks()
            breaks += 1
        }
        return max(0, breaks - 1)
    }

    /// Whether the text at the cursor is indented with spaces, and further than the map or list that holds the value.
    private var isAtContinuation: Bool {
        guard !isAtEnd, column > holderIndent, !isAtStartMark, !isAtEndMark else { return false }
        return !bytes[lineStart..<at].contains(UInt8(ascii: "\t"))
    }
}
