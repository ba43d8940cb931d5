// A position in a YAML text, and the steps over blanks, comments and line ends. Scalars are read in extensions beside this file.
//
// Invariants: `bytes` is checked UTF-8 with only printable characters, line ends are "\n", and a zero byte stands at
// the end (and nowhere else), so that looking one byte ahead never needs a bounds check. After `nextContent` the
// cursor is at the first byte of a line's content, or at the end. Every loop moves the cursor forward.

/// Reads everything that has no structure.
struct YAMLCursor {
    let bytes: [UInt8]
    let limits: YAMLLimits
    var at = 0
    var line = 1
    var lineStart = 0
    /// The column of the block map or list that holds the current value, or -1.
    var holderIndent = -1
    /// The byte whose character column was counted last, and that column: a long line is counted once, not once a value.
    private var countedIndex = 0
    private var countedCharacters = 0

    init(bytes: [UInt8], limits: YAMLLimits) {
        self.bytes = bytes
        self.limits = limits
    }

    /// Lets the reader look ahead across lines, and come back.
    var place: (at: Int, line: Int, lineStart: Int) {
        get { (at, line, lineStart) }
        set { (at, line, lineStart) = newValue }
    }

    var byte: UInt8 { bytes[at] }
    var isAtEnd: Bool { bytes[at] == 0 }
    /// The number of bytes before the cursor on its line. Where it decides on structure these are all spaces and dashes.
    var column: Int { at - lineStart }

    /// The place of the cursor, for a value that starts there.
    mutating func position() -> TextPosition {
        if countedIndex < lineStart || countedIndex > at {
            countedIndex = lineStart
            countedCharacters = 0
        }
        countedCharacters += characters(countedIndex..<at)
        countedIndex = at
        return TextPosition(line: line, column: countedCharacters + 1)
    }

    /// The place of a byte of the cursor's line, for a failure.
    func position(of index: Int) -> TextPosition {
        TextPosition(line: line, column: characters(lineStart..<index) + 1)
    }

    private func characters(_ range: Range<Int>) -> Int {
        bytes[range].reduce(0) { $0 + ($1 & 0xC0 == 0x80 ? 0 : 1) }
    }

    func failure(_ message: String) -> YAMLError { YAMLError(message, at: position(of: at)) }

    /// Whether the byte ends a token: a space, a tab, a line's end or the text's end.
    func isBlank(_ index: Int) -> Bool {
        let byte = bytes[index]
        return byte == UInt8(ascii: " ") || byte == UInt8(ascii: "\t") || byte == UInt8(ascii: "\n") || byte == 0
    }

    /// Whether the cursor is at the "-" that starts a list's item.
    var isAtListMark: Bool { byte == UInt8(ascii: "-") && isBlank(at + 1) }

    mutating func skipSpaces() {
        while byte == UInt8(ascii: " ") { at += 1 }
    }

    /// Skips spaces and tabs, where they only separate.
    mutating func skipBlanks() {
        while byte == UInt8(ascii: " ") || byte == UInt8(ascii: "\t") { at += 1 }
    }

    /// Moves past the line's end. The cursor is at it.
    mutating func passLineEnd() {
        at += 1
        line += 1
        lineStart = at
    }

    mutating func skipToLineEnd() {
        while byte != UInt8(ascii: "\n") && byte != 0 { at += 1 }
    }

    /// Whether nothing but a comment is left on the line. The cursor is behind a run of blanks.
    var isLineOver: Bool {
        if byte == UInt8(ascii: "\n") || byte == 0 { return true }
        return byte == UInt8(ascii: "#") && (at == lineStart || isBlank(at - 1))
    }

    /// Ends the line after a value and moves to the next content.
    mutating func endLine() throws(YAMLError) {
        skipBlanks()
        guard isLineOver else { throw trailingFailure() }
        skipToLineEnd()
        if byte == UInt8(ascii: "\n") { passLineEnd() }
        try nextContent()
    }

    private func trailingFailure() -> YAMLError {
        switch byte {
        case UInt8(ascii: ":"): failure("a \":\" is not allowed here; put the text before it in quotes, or start a new line")
        case UInt8(ascii: "#"): failure("a comment needs a space before its \"#\"")
        default: failure("the value has ended, but the line goes on; put the whole value in quotes")
        }
    }

    /// Moves over blank lines and comments to the first byte of the next line with content. The cursor is at the
    /// start of a line.
    mutating func nextContent() throws(YAMLError) {
        while true {
            skipSpaces()
            switch byte {
            case 0: return
            case UInt8(ascii: "\n"): passLineEnd()
            case UInt8(ascii: "#"): skipToLineEnd()
            case UInt8(ascii: "\t"):
                let tab = at
                skipBlanks()
                // A blank line, or a comment, is indented by nothing.
                guard isLineOver else {
                    at = tab
                    throw failure("a tab is not allowed as indentation; use spaces")
                }
            default:
                if isAtEndMark, !limits.isStrict { return try passEnd() }
                return try refuseMark()
            }
        }
    }
}
