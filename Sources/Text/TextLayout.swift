// Measures and wraps text for a terminal. The text must be free of control characters.

/// Widths are in a terminal's columns.
package enum TextLayout {
    /// East Asian scripts and emoji. A range may include narrow symbols, because too much room only leaves a gap.
    private static let wide: [ClosedRange<UInt32>] = [
        0x1100...0x115F, 0x231A...0x232A, 0x23E9...0x23F3, 0x25FD...0x27BF, 0x2B1B...0x2B55, 0x2E80...0xA4CF, 0xA960...0xA97F,
        0xAC00...0xD7A3, 0xF900...0xFAFF, 0xFE10...0xFE6F, 0xFF01...0xFF60, 0xFFE0...0xFFE6, 0x16FE0...0x1B2FF, 0x1F000...0x1F1E5,
        0x1F200...0x3FFFD,
    ]
    private static let accents: ClosedRange<UInt32> = 0x300...0x36F

    package static func width(_ text: String) -> Int {
        text.utf8Span.isKnownASCII ? text.utf8.count : text.unicodeScalars.reduce(0) { $0 + width(ofScalar: $1.value) }
    }

    private static func width(ofScalar value: UInt32) -> Int {
        if accents.contains(value) { return 0 }
        return wide.contains { $0.contains(value) } ? 2 : 1
    }

    package static func pad(_ text: String, to columns: Int) -> String {
        text + String(repeating: " ", count: max(0, columns - width(text)))
    }

    /// Joins the words into at least one line. A word is never split, so that it can be copied.
    package static func fill(_ words: [String], columns: Int) -> [String] {
        var lines: [String] = []
        var line = ""
        for word in words {
            if !line.isEmpty, width(line) + 1 + width(word) > columns {
                lines.append(line)
                line = ""
            }
            line += line.isEmpty ? word : " " + word
        }
        return lines + [line]
    }

    /// Breaks sentences at spaces. A command in them stays on one line, so that it can be copied.
    package static func wrap(_ text: String, columns: Int) -> [String] {
        if width(text) <= columns { return [text] }
        var rest = text.split(separator: " ")[...]
        var words: [String] = []
        while !rest.isEmpty {
            let count = max(1, commandLength(at: rest))
            words.append(rest.prefix(count).joined(separator: " "))
            rest.removeFirst(count)
        }
        return fill(words, columns: columns)
    }

    /// The wrapped text beside its label, or below it if a word needs the room.
    package static func wrap(_ text: String, after label: String, columns: Int) -> [String] {
        let room = columns - width(label)
        let lines = wrap(text, columns: room)
        guard lines.allSatisfy({ width($0) <= room }) else {
            return [trimmed(label)].filter { !$0.isEmpty } + indented(text, columns: columns)
        }
        return [label + lines[0]] + lines.dropFirst().map { pad("", to: width(label)) + $0 }
    }

    /// The wrapped text, set off from the line above.
    static func indented(_ text: String, columns: Int) -> [String] {
        let margin = "  "
        let room = columns - margin.count
        return wrap(text, columns: room).map { width($0) > room ? $0 : margin + $0 }
    }

    static func trimmed(_ line: String) -> String {
        var line = line
        while line.last == " " { line.removeLast() }
        return line
    }

    /// The words up to the end of the clause, if they begin with a command.
    private static func commandLength(at words: ArraySlice<Substring>) -> Int {
        guard ["piko", "sudo", "sysctl", "systemctl"].contains(words.first) else { return 0 }
        let connectives: [Substring] = ["and", "as", "at", "for", "if", "in", "lists", "on", "or", "prints", "shows", "to", "with"]
        for (offset, word) in words.enumerated() {
            if connectives.contains(word) || word.hasPrefix("(") { return offset }
            if [";", ",", ".", ")"].contains(word.last) { return offset + 1 }
        }
        return words.count
    }
}
