// Reads the part of YAML that configuration files use: block maps and lists, flow maps and lists, plain, quoted and block
// scalars, comments, anchors and merge keys, and the marks around one document. Everything else (tags, several documents,
// complex keys, tabs as indentation, duplicate keys) is refused with its place and, where there is one, the way to write it instead.
//
// Why our own: no library may be linked, and a full YAML reader is a large piece of surprising behaviour at the front of
// a program. What is accepted here means the same to every YAML 1.1 and 1.2 reader; a test compares with one of them.
//
// Invariants: `bytes` is checked UTF-8 with only printable characters, line ends are "\n", and a zero byte stands at
// the end (and nowhere else), so that looking one byte ahead never needs a bounds check. After `nextContent` the
// cursor is at the first byte of a line's content, or at the end. Every loop moves the cursor forward; recursion is
// bounded by `limits.depthMax`.

/// The subset of YAML that configuration files use.
public enum YAML {
    /// The value that the text holds; an empty text holds null.
    public static func read(_ text: Span<UInt8>, limits: YAMLLimits = YAMLLimits()) throws(YAMLError) -> YAMLNode {
        try read(text, variables: VariablePlaces(), limits: limits)
    }

    /// The same; `variables` are the places of environment variables' values, in order, in a text without "\r" and byte-order mark.
    package static func read(
        _ text: Span<UInt8>, variables: VariablePlaces, limits: YAMLLimits = YAMLLimits()
    ) throws(YAMLError) -> YAMLNode {
        let bytes = try YAMLText.prepare(text, limits: limits)
        var reader = YAMLReader(bytes: bytes, variables: variables, limits: limits)
        do throws(YAMLError) {
            return try reader.document()
        } catch {
            throw variables.explaining(error)
        }
    }

    /// The same document in the `stored` grammar. A text that needs no change keeps its comments, and an invalid one stays as it is.
    package static func storable(_ text: [UInt8]) -> [UInt8] {
        var stored = YAMLLimits()
        stored.grammar = .stored
        guard (try? read(text.span, limits: stored)) == nil, let root = try? read(text.span) else { return text }
        return Array(write(root).utf8)
    }
}

/// The cursor over one text. Block collections are read here, the other forms in extensions beside this file.
struct YAMLReader {
    let bytes: [UInt8]
    /// Where the values of environment variables are.
    let variables: VariablePlaces
    let limits: YAMLLimits
    var at = 0
    var line = 1
    var lineStart = 0
    /// The column of the block map or list that holds the current value, or -1.
    private(set) var holderIndent = -1
    private var depth = 0
    private var nodeCount = 0
    /// The values that have a name so far.
    var anchors: [String: YAMLNode] = [:]
    /// The byte whose character column was counted last, and that column: a long line is counted once, not once a value.
    private var countedIndex = 0
    private var countedCharacters = 0

    init(bytes: [UInt8], variables: VariablePlaces = VariablePlaces(), limits: YAMLLimits) {
        self.bytes = bytes
        self.variables = variables
        self.limits = limits
    }

    // MARK: The cursor

    /// Lets the reader look ahead across lines, and come back.
    var cursor: (at: Int, line: Int, lineStart: Int) {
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
                if isAtEndMark, limits.grammar == .current { return try passEnd() }
                return try refuseMark()
            }
        }
    }

    // MARK: Nodes

    /// Counts a value and a level of nesting; each call is paired with `leave`.
    mutating func enter() throws(YAMLError) {
        depth += 1
        if depth > limits.depthMax { throw failure("maps and lists are nested more than \(limits.depthMax) deep") }
        try count()
    }

    mutating func leave() { depth -= 1 }

    /// Counts a value.
    mutating func count() throws(YAMLError) {
        nodeCount += 1
        if nodeCount > limits.nodesMax { throw failure("the text holds more than \(limits.nodesMax) values") }
    }

    /// The whole text.
    mutating func document() throws(YAMLError) -> YAMLNode {
        try passStart()
        if isAtEnd {
            var missing = YAMLNode(.scalar(text: "", isQuoted: false), at: position())
            if hasBlankVariable(from: 0) { missing.variable = .present }
            return missing
        }
        let root = try block(parentIndent: -1)
        guard isAtEnd else { throw failure("this line is indented less than the first one") }
        return root
    }

    /// The value whose first byte is at the cursor, at the start of a line or behind "- ". `parentIndent` is the column
    /// of the collection that holds it, or -1.
    private mutating func block(parentIndent: Int) throws(YAMLError) -> YAMLNode {
        if isAtListMark { return try list(isMapValue: false) }
        if isAtAlias, parentIndent >= 0 { return try value(parentIndent: parentIndent) }
        if byte == UInt8(ascii: "?") && isBlank(at + 1) {
            throw failure("complex keys (\"? \") are not supported; write \"key: value\"")
        }
        if try isAtKey() { return try map() }
        if parentIndent < 0 && byte == UInt8(ascii: "/") && bytes[at + 1] == byte { throw failure("a comment begins with \"#\", not with \"//\"") }
        if parentIndent < 0 && byte != UInt8(ascii: "[") && byte != UInt8(ascii: "{") {
            throw failure("expected \"key: value\" (with a space after the colon)")
        }
        return try value(parentIndent: parentIndent)
    }

    /// A block map; the cursor is at its first key, whose column is the map's.
    private mutating func map() throws(YAMLError) -> YAMLNode {
        try enter()
        let indent = column
        let start = position()
        var entries = EntryTable()
        while true {
            let place = position()
            let isQuoted = isAtQuote
            let name = try key()
            // A quoted one is a key like any other.
            let isMerge = name == "<<" && !isQuoted
            try entries.claim(name, isMerge: isMerge, at: place)
            let value = try mapValue(indent: indent)
            try entries.add(YAMLEntry(key: name, at: place, value: value), isMerge: isMerge)
            if isAtEnd || column < indent { break }
            if column > indent { throw indentationFailure(after: value, expected: indent) }
            if isAtListMark { throw failure("expected \"key: value\", not a list's item") }
        }
        leave()
        return YAMLNode(.map(entries.merged), at: start)
    }

    /// What follows a key's colon.
    private mutating func mapValue(indent: Int) throws(YAMLError) -> YAMLNode {
        let start = at
        skipBlanks()
        if let name = try anchor() { return named(name, try mapValue(indent: indent)) }
        guard isLineOver else {
            if isAtListMark { throw failure("a list starts on a line of its own") }
            return try value(parentIndent: indent)
        }
        var missing = YAMLNode(.scalar(text: "", isQuoted: false), at: position())
        missing.variable = variable(from: start)
        let line = at
        try endLine()
        if !isAtEnd && column > indent { return try block(parentIndent: indent) }
        // A list may stand in the same column as the key that it belongs to.
        if !isAtEnd && column == indent && isAtListMark { return try list(isMapValue: true) }
        try count()
        if hasBlankVariable(from: line) { missing.variable = .present }
        return missing
    }

    /// A block list; the cursor is at its first "-", whose column is the list's. One that `isMapValue` may be
    /// followed by the map's next key in the same column.
    private mutating func list(isMapValue: Bool) throws(YAMLError) -> YAMLNode {
        try enter()
        let indent = column
        let start = position()
        var items: [YAMLNode] = []
        while true {
            at += 1
            skipSpaces()
            let item = try listItem(indent: indent)
            items.append(item)
            if isAtEnd || column < indent { break }
            if column > indent { throw indentationFailure(after: item, expected: indent) }
            if !isAtListMark {
                if isMapValue { break }
                throw failure("expected \"- \" and the list's next item")
            }
        }
        leave()
        return YAMLNode(.list(items), at: start)
    }

    /// What follows an item's "-".
    private mutating func listItem(indent: Int) throws(YAMLError) -> YAMLNode {
        if let name = try anchor() {
            // "- &name key: value" would name the key alone.
            if !isLineOver, !isAtAlias, try isAtKey() { throw failure("start an anchored map or list on a new line") }
            return named(name, try listItem(indent: indent))
        }
        guard isLineOver else { return try block(parentIndent: indent) }
        let missing = YAMLNode(.scalar(text: "", isQuoted: false), at: position())
        try endLine()
        if !isAtEnd && column > indent { return try block(parentIndent: indent) }
        try count()
        return missing
    }

    private func indentationFailure(after value: YAMLNode, expected indent: Int) -> YAMLError {
        if case .scalar = value.content {
            return failure("unexpected indentation: align this line with the keys or items above, or put the whole value in quotes")
        }
        return failure("wrong indentation: \(column) spaces, but the items above have \(indent)")
    }

    /// A value that is not a block map or list: a scalar, an alias or a flow collection.
    private mutating func value(parentIndent: Int) throws(YAMLError) -> YAMLNode {
        holderIndent = parentIndent
        let start = position()
        let first = at
        var variable = YAMLNode.Variable.none
        let content: YAMLNode.Content
        switch byte {
        case UInt8(ascii: "["), UInt8(ascii: "{"):
            let node = try flow()
            try endLine()
            return node
        case UInt8(ascii: "*"):
            let node = try alias()
            try endLine()
            return node
        case UInt8(ascii: "|"), UInt8(ascii: ">"):
            try count()
            content = .scalar(text: try blockScalar(parentIndent: parentIndent), isQuoted: true)
            let found = self.variable(from: first)
            if found == .shellDefault || found == .unset { variable = found }
            try nextContent()
        case UInt8(ascii: "\""), UInt8(ascii: "'"):
            try count()
            content = .scalar(text: try quotedValue(in: .block), isQuoted: true)
            variable = self.variable(from: first)
            try endLine()
        default:
            try count()
            content = .scalar(text: try plainValue(in: .block), isQuoted: false)
            variable = self.variable(from: first)
            try endLine()
        }
        var node = YAMLNode(content, at: start)
        node.variable = variable
        return node
    }

    // MARK: Environment variables

    /// What variables have to do with the text from the index to the cursor, and with a comment that follows.
    func variable(from start: Int) -> YAMLNode.Variable {
        let places = variables.between(start, at)
        if places.isEmpty { return .none }
        if places.contains(where: { $0.kind == .shellDefault }) { return .shellDefault }
        var comment = at
        while bytes[comment] == UInt8(ascii: " ") || bytes[comment] == UInt8(ascii: "\t") { comment += 1 }
        let isCut = bytes[comment] == UInt8(ascii: "#") && variables.between(comment, comment).contains { $0.range.contains(comment) }
        if isCut { return .cut }
        return [.unset, .negativeDefault].first(where: places.map(\.kind).contains) ?? .present
    }

    /// Whether one of the blank lines from the index to the cursor is blank because a variable is empty.
    private func hasBlankVariable(from start: Int) -> Bool {
        variables.between(start, at).contains { variable in
            var index = variable.range.lowerBound
            while index > start, bytes[index - 1] == UInt8(ascii: " ") { index -= 1 }
            return index == 0 || index > start && bytes[index - 1] == UInt8(ascii: "\n")
        }
    }
}
