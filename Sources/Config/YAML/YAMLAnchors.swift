// Anchors, which name a value ("&name"), aliases, which stand for it ("*name"), and merge keys ("<<"), which take a map's keys over.
//
// An alias counts as the values that it stands for, so that a short text can't become a large configuration, and it stands for a value
// that is complete, so that none holds itself.

import PikoText

extension YAMLReader {
    var isAtAlias: Bool { cursor.byte == UInt8(ascii: "*") && !cursor.isBlank(cursor.at + 1) }

    var isAtQuote: Bool { cursor.byte == UInt8(ascii: "\"") || cursor.byte == UInt8(ascii: "'") }

    /// Reads an anchor and the blanks behind it; nil: the cursor is at none.
    mutating func anchor() throws(YAMLError) -> String? {
        guard cursor.byte == UInt8(ascii: "&") else { return nil }
        let name = try anchorName()
        cursor.skipBlanks()
        if cursor.byte == UInt8(ascii: "&") { throw cursor.failure("a value has one anchor at most") }
        if isAtAlias { throw cursor.failure("an alias can't have an anchor; it has one already") }
        return name
    }

    /// The value, which has the name from now on.
    mutating func named(_ name: String, _ value: YAMLNode) -> YAMLNode {
        anchors[name] = value
        return value
    }

    /// Reads an alias. The cursor is at its "*".
    mutating func alias() throws(YAMLError) -> YAMLNode {
        let start = cursor.at
        let name = try anchorName()
        guard let value = anchors[name] else {
            throw YAMLError("no value above has the anchor \"&\(name)\"", at: cursor.position(of: start))
        }
        try countAgain(value)
        return value
    }

    /// The name behind "&" or "*": ASCII letters, digits, "_" and "-", as common readers have it.
    private mutating func anchorName() throws(YAMLError) -> String {
        let start = cursor.at
        cursor.at += 1
        while ASCII.isAlphanumeric(cursor.byte) || cursor.byte == UInt8(ascii: "_")
            || cursor.byte == UInt8(ascii: "-")
        { cursor.at += 1 }
        guard cursor.at > start + 1, cursor.at - start <= limits.keyBytesMax, cursor.isBlank(cursor.at) || ",]}".utf8.contains(cursor.byte)
        else {
            cursor.at = start
            throw cursor.failure(
                "\"&\" and \"*\" start an anchor or alias name (letters, digits, _ -); put the value in quotes if you mean text")
        }
        return String(decoding: cursor.bytes[(start + 1)..<cursor.at], as: UTF8.self)
    }

    /// Counts a value that is there once more, and all in it.
    private mutating func countAgain(_ node: YAMLNode) throws(YAMLError) {
        switch node.content {
        case .scalar: try count()
        case .list(let items):
            try enter()
            for item in items { try countAgain(item) }
            leave()
        case .map(let entries):
            try enter()
            for entry in entries { try countAgain(entry.value) }
            leave()
        }
    }
}

/// The entries of a map while it is read.
struct EntryTable {
    private var entries: [YAMLEntry] = []
    private var names: Set<String> = []
    private var hasMerge = false
    /// The maps whose keys are taken over, the first one first.
    private var others: [[YAMLEntry]] = []

    /// Refuses a key that is there already.
    mutating func claim(_ name: String, isMerge: Bool, at place: TextPosition) throws(YAMLError) {
        let isNew = isMerge ? !hasMerge : names.insert(name).inserted
        guard isNew else { throw YAMLError("the key \"\(name)\" comes twice", at: place) }
        if isMerge { hasMerge = true }
    }

    mutating func add(_ entry: YAMLEntry, isMerge: Bool) throws(YAMLError) {
        guard isMerge else { return entries.append(entry) }
        var maps = [entry.value]
        if case .list(let items) = entry.value.content { maps = items }
        for map in maps {
            guard case .map(let others) = map.content else {
                throw YAMLError("\"<<\" merges the keys of a map; write \"<<: *name\", where &name is a map's anchor", at: entry.position)
            }
            self.others.append(others)
        }
    }

    /// All entries: the map's own ones win, then those of the map that was named first.
    var merged: [YAMLEntry] {
        var entries = entries
        var names = names
        for entry in others.joined() where names.insert(entry.key).inserted { entries.append(entry) }
        return entries
    }
}
