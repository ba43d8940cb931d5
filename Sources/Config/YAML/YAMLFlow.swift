// Flow collections: [a, b] and {key: value}, over one line or several. JSON's objects and arrays are among them.

extension YAMLReader {
    /// Reads a flow collection. The cursor is at its bracket and is left behind the closing one.
    mutating func flow() throws(YAMLError) -> YAMLNode {
        try enter()
        let start = cursor.position()
        let first = cursor.at
        let content: YAMLNode.Content = cursor.byte == UInt8(ascii: "[") ? .list(try flowList()) : .map(try flowMap())
        leave()
        var node = YAMLNode(content, at: start)
        node.variable = variable(from: first)
        return node
    }

    private mutating func flowList() throws(YAMLError) -> [YAMLNode] {
        cursor.at += 1
        var items: [YAMLNode] = []
        while true {
            try skipFlowSpace()
            if cursor.byte == UInt8(ascii: "]") { break }
            items.append(try flowValue(in: .flowList))
            try skipFlowSpace()
            if cursor.byte == UInt8(ascii: "]") { break }
            guard cursor.byte == UInt8(ascii: ",") else { throw flowFailure(closing: "]") }
            cursor.at += 1
        }
        cursor.at += 1
        return items
    }

    private mutating func flowMap() throws(YAMLError) -> [YAMLEntry] {
        cursor.at += 1
        var entries = EntryTable()
        while true {
            try skipFlowSpace()
            if cursor.byte == UInt8(ascii: "}") { break }
            if cursor.isAtEnd { throw flowFailure(closing: "}") }
            let place = cursor.position()
            let isQuoted = isAtQuote
            let name = try cursor.keyText(inFlow: true)
            let isMerge = name == "<<" && !isQuoted
            try entries.claim(name, isMerge: isMerge, at: place)
            cursor.skipBlanks()
            guard cursor.byte == UInt8(ascii: ":") else {
                throw cursor.failure("expected \"key: value\" (with a space after the colon)")
            }
            cursor.at += 1
            let colon = cursor.at
            try skipFlowSpace()
            if cursor.byte == UInt8(ascii: ",") || cursor.byte == UInt8(ascii: "}") {
                if variable(from: colon) != .none { throw cursor.failure("the variable that is the value of \"\(name)\" is not set or empty") }
                throw cursor.failure("the value of \"\(name)\" is missing; write null, or remove the key")
            }
            try entries.add(YAMLEntry(key: name, at: place, value: try flowValue(in: .flowMap)), isMerge: isMerge)
            try skipFlowSpace()
            if cursor.byte == UInt8(ascii: "}") { break }
            guard cursor.byte == UInt8(ascii: ",") else { throw flowFailure(closing: "}") }
            cursor.at += 1
        }
        cursor.at += 1
        return entries.merged
    }

    private mutating func flowValue(in surroundings: YAMLCursor.Surroundings) throws(YAMLError) -> YAMLNode {
        let first = cursor.at
        if let name = try anchor() {
            try skipFlowSpace()
            return named(name, try flowValue(in: surroundings))
        }
        var node = try flowContent(in: surroundings)
        if node.variable == .none { node.variable = variable(from: first) }
        return node
    }

    private mutating func flowContent(in surroundings: YAMLCursor.Surroundings) throws(YAMLError) -> YAMLNode {
        let start = cursor.position()
        switch cursor.byte {
        case UInt8(ascii: "["), UInt8(ascii: "{"):
            return try flow()
        case UInt8(ascii: "*"):
            return try alias()
        case UInt8(ascii: "\""), UInt8(ascii: "'"):
            try count()
            return YAMLNode(.scalar(text: try cursor.quotedValue(in: surroundings), isQuoted: true), at: start)
        case 0:
            throw cursor.failure("the text ends within brackets")
        default:
            try count()
            return YAMLNode(.scalar(text: try cursor.plainValue(in: surroundings), isQuoted: false), at: start)
        }
    }

    /// Skips spaces, line ends and comments between the parts of a flow collection.
    private mutating func skipFlowSpace() throws(YAMLError) {
        while true {
            cursor.skipBlanks()
            if cursor.byte == UInt8(ascii: "#") && cursor.isLineOver { cursor.skipToLineEnd() }
            guard cursor.byte == UInt8(ascii: "\n") else { break }
            cursor.passLineEnd()
        }
        try cursor.refuseMark()
    }

    private func flowFailure(closing bracket: Character) -> YAMLError {
        if cursor.isAtEnd { return cursor.failure("the text ends within brackets") }
        return cursor.failure("expected \",\" or \"\(bracket)\"; a text with a line break, \":\" or brackets needs quotes")
    }
}
