// Reads back the two files that `ShareUnit` writes, as systemd would. Pure.

internal import PikoText

/// How systemd starts an installed share.
struct StoredUnit {
    let user: String
    /// Where relative paths begin. It ends with a slash.
    let folder: String
    /// The sharing command, without the program and the secret flags.
    let words: [String]
    private(set) var environment: [String: String] = [:]

    init(unit: String, environment text: String) {
        let lines = unit.pieces(between: "\n")
        func value(_ key: String) -> String {
            let line = lines.last { $0.hasPrefix(key + "=") } ?? ""
            return line.dropFirst(key.count + 1).pieces(between: "%%").joined(separator: "%")
        }
        user = value("User")
        folder = value("WorkingDirectory")
        let command = Self.words(in: value("ExecStart")).dropFirst()
        words = Array(command.dropFirst(command.starts(with: ShareUnit.wrapper) ? ShareUnit.wrapper.count : 0))
        for assignment in Self.words(in: text.isEmpty ? value(ShareUnit.loginKey) : text) {
            let name = assignment.prefix { $0 != "=" }
            environment[String(name)] = String(assignment.dropFirst(name.count + 1))
        }
    }

    /// Splits at white space outside quotes, and resolves the escapes.
    private static func words(in text: String) -> [String] {
        var words: [String] = []
        var rest = Array(text.utf8)[...]
        while let first = rest.first {
            if first <= 0x20 { rest.removeFirst() } else { words.append(takeWord(from: &rest)) }
        }
        return words
    }

    private static func takeWord(from rest: inout ArraySlice<UInt8>) -> String {
        var word: [UInt8] = []
        var isQuoted = false
        while let byte = rest.popFirst(), isQuoted || byte > 0x20 {
            if byte == UInt8(ascii: "\"") {
                isQuoted.toggle()
            } else if byte != UInt8(ascii: "\\") {
                word.append(byte)
            } else if rest.first == UInt8(ascii: "x"), let coded = Hex.decode(rest.dropFirst().prefix(2)) {
                word += coded
                rest = rest.dropFirst(3)
            } else if let escaped = rest.popFirst() {
                word.append(escaped)
            }
        }
        return String(decoding: word, as: UTF8.self)
    }
}
