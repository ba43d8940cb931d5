// Words for commands that a person pastes into a shell.

package enum ShellText {
    /// The text as one word, in quotes if it needs them.
    package static func word(_ text: String) -> String {
        if !text.isEmpty, text.utf8.allSatisfy({ ASCII.isAlphanumeric($0, or: "-_./:") }) { return text }
        return "'" + text.unicodeScalars.map { $0 == "'" ? "'\\''" : String($0) }.joined() + "'"
    }

    /// The reverse of `word`.
    package static func text(ofWord word: String) -> String {
        word.hasPrefix("'") ? word.dropFirst().dropLast().replacing("'\\''", with: "'") : word
    }
}
