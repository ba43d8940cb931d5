// Reads the part of YAML that configuration files use: block maps and lists, flow maps and lists, plain, quoted and block
// scalars, comments, anchors and merge keys, and the marks around one document. Everything else (tags, several documents,
// complex keys, tabs as indentation, duplicate keys) is refused with its place and, where there is one, the way to write it instead.
//
// Why our own: no library may be linked, and a full YAML reader is a large piece of surprising behaviour at the front of
// a program. What is accepted here means the same to every YAML 1.1 and 1.2 reader; a test compares with one of them.
//
// Recursion is bounded by `limits.depthMax`.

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
}

/// Builds the tree of one text. Block collections are read here, flow collections and anchors in extensions beside this file.
struct YAMLReader {
    var cursor: YAMLCursor
    /// Where the values of environment variables are.
    let variables: VariablePlaces
    private var depth = 0
    private var nodeCount = 0
    /// The values that have a name so far.
    var anchors: [String: YAMLNode] = [:]

    init(bytes: [UInt8], variables: VariablePlaces = VariablePlaces(), limits: YAMLLimits) {
        cursor = YAMLCursor(bytes: bytes, limits: limits)
        self.variables = variables
    }

    var limits: YAMLLimits { cursor.limits }

    // MARK: Nodes

    /// Counts a value and a level of nesting; each call is paired with `leave`.
    mutating func enter() throws(YAMLError) {
        depth += 1
        if depth > limits.depthMax { throw cursor.failure("maps and lists are nested more than \(limits.depthMax) deep") }
        try count()
    }

    mutating func leave() { depth -= 1 }

    /// Counts a value.
    mutating func count() throws(YAMLError) {
        nodeCount += 1
        if nodeCount > limits.nodesMax { throw cursor.failure("the text holds more than \(limits.nodesMax) values") }
    }

    /// The whole text.
    mutating func document() throws(YAMLError) -> YAMLNode {
        try cursor.passStart()
        if cursor.isAtEnd {
            var missing = YAMLNode(.scalar(text: "", isQuoted: false), at: cursor.position())
            if hasBlankVariable(from: 0) { missing.variable = .present }
            return missing
        }
        let root = try block(parentIndent: -1)
        guard cursor.isAtEnd else { throw cursor.failure("this line is indented less than the first one") }
        return root
    }

    /// The value whose first byte is at the cursor, at the start of a line or behind "- ". `parentIndent` is the column
    /// of the collection that holds it, or -1.
    private mutating func block(parentIndent: Int) throws(YAMLError) -> YAMLNode {
        if cursor.isAtListMark { return try list(isMapValue: false) }
        if isAtAlias, parentIndent >= 0 { return try value(parentIndent: parentIndent) }
        if cursor.byte == UInt8(ascii: "?") && cursor.isBlank(cursor.at + 1) {
            throw cursor.failure("complex keys (\"? \") are not supported; write \"key: value\"")
        }
        if try cursor.isAtKey() { return try map() }
        if parentIndent < 0 && cursor.byte == UInt8(ascii: "/") && cursor.bytes[cursor.at + 1] == cursor.byte { throw cursor.failure("a comment begins with \"#\", not with \"//\"") }
        if parentIndent < 0 && cursor.byte != UInt8(ascii: "[") && cursor.byte != UInt8(ascii: "{") {
            throw cursor.failure("expected \"key: value\" (with a space after the colon)")
        }
        return try value(parentIndent: parentIndent)
    }

    /// A block map; the cursor is at its first key, whose column is the map's.
    private mutating func map() throws(YAMLError) -> YAMLNode {
        try enter()
        let indent = cursor.column
        let start = cursor.position()
        var entries = EntryTable()
        while true {
            let place = cursor.position()
            let isQuoted = isAtQuote
            let name = try cursor.key()
            // A quoted one is a key like any other.
            let isMerge = name == "<<" && !isQuoted
            try entries.claim(name, isMerge: isMerge, at: place)
            let value = try mapValue(indent: indent)
            try entries.add(YAMLEntry(key: name, at: place, value: value), isMerge: isMerge)
            if cursor.isAtEnd || cursor.column < indent { break }
            if cursor.column > indent { throw indentationFailure(after: value, expected: indent) }
            if cursor.isAtListMark { throw cursor.failure("expected \"key: value\", not a list's item") }
        }
        leave()
        return YAMLNode(.map(entries.merged), at: start)
    }

    /// What follows a key's colon.
    private mutating func mapValue(indent: Int) throws(YAMLError) -> YAMLNode {
        let start = cursor.at
        cursor.skipBlanks()
        if let name = try anchor() { return named(name, try mapValue(indent: indent)) }
        guard cursor.isLineOver else {
            if cursor.isAtListMark { throw cursor.failure("a list starts on a line of its own") }
            return try value(parentIndent: indent)
        }
        var missing = YAMLNode(.scalar(text: "", isQuoted: false), at: cursor.position())
        missing.variable = variable(from: start)
        let line = cursor.at
        try cursor.endLine()
        if !cursor.isAtEnd && cursor.column > indent { return try block(parentIndent: indent) }
        // A list may stand in the same column as the key that it belongs to.
        if !cursor.isAtEnd && cursor.column == indent && cursor.isAtListMark { return try list(isMapValue: true) }
        try count()
        if hasBlankVariable(from: line) { missing.variable = .present }
        return missing
    }

    /// A block list; the cursor is at its first "-", whose column is the list's. One that `isMapValue` may be
    /// followed by the map's next key in the same column.
    private mutating func list(isMapValue: Bool) throws(YAMLError) -> YAMLNode {
        try enter()
        let indent = cursor.column
        let start = cursor.position()
        var items: [YAMLNode] = []
        while true {
            cursor.at += 1
            cursor.skipSpaces()
            let item = try listItem(indent: indent)
            items.append(item)
            if cursor.isAtEnd || cursor.column < indent { break }
            if cursor.column > indent { throw indentationFailure(after: item, expected: indent) }
            if !cursor.isAtListMark {
                if isMapValue { break }
                throw cursor.failure("expected \"- \" and the list's next item")
            }
        }
        leave()
        return YAMLNode(.list(items), at: start)
    }

    /// What follows an item's "-".
    private mutating func listItem(indent: Int) throws(YAMLError) -> YAMLNode {
        if let name = try anchor() {
            // "- &name key: value" would name the key alone.
            if !cursor.isLineOver, !isAtAlias, try cursor.isAtKey() { throw cursor.failure("start an anchored map or list on a new line") }
            return named(name, try listItem(indent: indent))
        }
        guard cursor.isLineOver else { return try block(parentIndent: indent) }
        let missing = YAMLNode(.scalar(text: "", isQuoted: false), at: cursor.position())
        try cursor.endLine()
        if !cursor.isAtEnd && cursor.column > indent { return try block(parentIndent: indent) }
        try count()
        return missing
    }

    private func indentationFailure(after value: YAMLNode, expected indent: Int) -> YAMLError {
        if case .scalar = value.content {
            return cursor.failure("unexpected indentation: align this line with the keys or items above, or put the whole value in quotes")
        }
        return cursor.failure("wrong indentation: \(cursor.column) spaces, but the items above have \(indent)")
    }

    /// A value that is not a block map or list: a scalar, an alias or a flow collection.
    private mutating func value(parentIndent: Int) throws(YAMLError) -> YAMLNode {
        cursor.holderIndent = parentIndent
        let start = cursor.position()
        let first = cursor.at
        var variable = YAMLNode.Variable.none
        var continuesAfterOneWord = false
        let content: YAMLNode.Content
        switch cursor.byte {
        case UInt8(ascii: "["), UInt8(ascii: "{"):
            let node = try flow()
            try cursor.endLine()
            return node
        case UInt8(ascii: "*"):
            let node = try alias()
            try cursor.endLine()
            return node
        case UInt8(ascii: "|"), UInt8(ascii: ">"):
            try count()
            content = .scalar(text: try cursor.blockScalar(parentIndent: parentIndent), isQuoted: true)
            let found = self.variable(from: first)
            if found == .shellDefault || found == .unset { variable = found }
            try cursor.nextContent()
        case UInt8(ascii: "\""), UInt8(ascii: "'"):
            try count()
            content = .scalar(text: try cursor.quotedValue(in: .block), isQuoted: true)
            variable = self.variable(from: first)
            try cursor.endLine()
        default:
            try count()
            content = .scalar(text: try cursor.plainValue(in: .block), isQuoted: false)
            continuesAfterOneWord = Self.continuesAfterOneWord(cursor.bytes[first..<cursor.at])
            variable = self.variable(from: first)
            try cursor.endLine()
        }
        var node = YAMLNode(content, at: start)
        node.variable = variable
        node.continuesAfterOneWord = continuesAfterOneWord
        return node
    }

    private static func continuesAfterOneWord(_ text: ArraySlice<UInt8>) -> Bool {
        guard let lineEnd = text.firstIndex(of: UInt8(ascii: "\n")) else { return false }
        return text[..<lineEnd].split { $0 == UInt8(ascii: " ") || $0 == UInt8(ascii: "\t") }.count == 1
    }

    // MARK: Environment variables

    /// What variables have to do with the text from the index to the cursor, and with a comment that follows.
    func variable(from start: Int) -> YAMLNode.Variable {
        let places = variables.between(start, cursor.at)
        if places.isEmpty { return .none }
        if places.contains(where: { $0.kind == .shellDefault }) { return .shellDefault }
        var comment = cursor.at
        while cursor.bytes[comment] == UInt8(ascii: " ") || cursor.bytes[comment] == UInt8(ascii: "\t") { comment += 1 }
        let isCut = cursor.bytes[comment] == UInt8(ascii: "#") && variables.between(comment, comment).contains { $0.range.contains(comment) }
        if isCut { return .cut }
        return [.unset, .negativeDefault].first(where: places.map(\.kind).contains) ?? .present
    }

    /// Whether one of the blank lines from the index to the cursor is blank because a variable is empty.
    private func hasBlankVariable(from start: Int) -> Bool {
        variables.between(start, cursor.at).contains { variable in
            var index = variable.range.lowerBound
            while index > start, cursor.bytes[index - 1] == UInt8(ascii: " ") { index -= 1 }
            return index == 0 || index > start && cursor.bytes[index - 1] == UInt8(ascii: "\n")
        }
    }
}
