// What surrounds the one document of a file: "%YAML" and "---" before it, and "..." after it.

extension YAMLCursor {
    var isAtStartMark: Bool { isAtMark(UInt8(ascii: "-")) }
    var isAtEndMark: Bool { isAtMark(UInt8(ascii: ".")) }

    private func isAtMark(_ character: UInt8) -> Bool {
        column == 0 && byte == character && bytes[at + 1] == character && bytes[at + 2] == character && isBlank(at + 3)
    }

    func refuseMark() throws(YAMLError) {
        if isAtStartMark { throw secondDocument }
        if isAtEndMark { throw failure("the end mark \"...\" is not allowed here; remove it") }
    }

    private var secondDocument: YAMLError { failure("a second document (\"---\") is not allowed; a file holds one") }

    /// Moves from the start of the text to the document's first content.
    mutating func passStart() throws(YAMLError) {
        skipComments()
        if byte == UInt8(ascii: "%") { try passDirective() }
        guard isAtStartMark else {
            try refuseMark()
            return try nextContent()
        }
        at += 3
        skipSpaces()
        if !limits.isStrict, "[{".utf8.contains(byte) { return }
        guard isLineOver else { throw failure("nothing may follow \"---\" on its line") }
        try endLine()
    }

    /// Moves from the end mark to the end of the text.
    mutating func passEnd() throws(YAMLError) {
        at += 3
        skipComments()
        if isAtStartMark { throw secondDocument }
        guard isAtEnd else { throw failure("only comments may follow the end mark \"...\"; remove the mark") }
    }

    private mutating func passDirective() throws(YAMLError) {
        let refusal = failure("directives (\"%\") are not supported; remove the line")
        let name = "%YAML ".utf8
        guard !limits.isStrict, column == 0, bytes[at...].starts(with: name) else { throw refusal }
        at += name.count
        skipSpaces()
        guard ["1.1", "1.2"].contains(where: { bytes[at...].starts(with: $0.utf8) }), isBlank(at + 3) else { throw refusal }
        at += 3
        skipComments()
        guard isAtStartMark else { throw failure("expected a line \"---\" after \"%YAML\"") }
    }

    /// Skips spaces, comments and line ends.
    private mutating func skipComments() {
        while true {
            skipSpaces()
            if byte == UInt8(ascii: "#") { skipToLineEnd() }
            guard byte == UInt8(ascii: "\n") else { return }
            passLineEnd()
        }
    }
}
