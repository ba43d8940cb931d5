// Other people's text in a message: what a terminal would obey (escape sequences, line ends, changes of direction) is written out, so
// that a value in a file can't forge a line or hide one. So are characters that look like a space or like nothing: they are what is wrong.

/// Text that is only to be read.
public enum VisibleText {
    /// The text with each control character as "\n", "\t", "\r" or "\u{1B}".
    public static func escaping(_ text: String) -> String {
        guard text.unicodeScalars.contains(where: isHidden) else { return text }
        var output = ""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\n": output += "\\n"
            case "\t": output += "\\t"
            case "\r": output += "\\r"
            case _ where isHidden(scalar): output += "\\u{\(String(scalar.value, radix: 16, uppercase: true))}"
            default: output.unicodeScalars.append(scalar)
            }
        }
        return output
    }

    /// Whether a terminal may obey the character: C0, DEL and C1, Unicode's line separators, and its controls of direction.
    public static func isControl(_ value: UInt32) -> Bool {
        switch value {
        case 0...0x1F, 0x7F...0x9F, 0x61C, 0x200E...0x200F, 0x2028...0x202E, 0x2066...0x2069: true
        default: false
        }
    }

    /// A program's whole output with each control character as "\u001b". JSON and YAML read that as the same character. Tabs and line
    /// ends stay, and bytes that are not UTF-8 become U+FFFD.
    public static func output(_ bytes: [UInt8]) -> [UInt8] {
        if isPlainASCII(bytes) { return bytes }
        var output: [UInt8] = []
        var rest = String(decoding: bytes, as: UTF8.self).unicodeScalars[...]
        while let scalar = rest.popFirst() {
            if !isControl(scalar.value) || scalar == "\n" || scalar == "\t" || scalar == "\r" && rest.first == "\n" {
                UTF8.encode(scalar) { output.append($0) }
            } else {
                output += "\\u\(String(0x10000 + scalar.value, radix: 16).dropFirst())".utf8
            }
        }
        return output
    }

    /// Whether there are only printable characters and line ends, which are CRLF in CSV.
    private static func isPlainASCII(_ bytes: [UInt8]) -> Bool {
        bytes.indices.allSatisfy { index in
            switch bytes[index] {
            case UInt8(ascii: " ")...UInt8(ascii: "~"), UInt8(ascii: "\n"): true
            case UInt8(ascii: "\r"): index + 1 < bytes.count && bytes[index + 1] == UInt8(ascii: "\n")
            default: false
            }
        }
    }

    private static func isHidden(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.value {
        // The no-break space and the soft hyphen; then spaces and invisible marks; the byte-order mark.
        case 0xA0, 0xAD, 0x2000...0x200D, 0x202F, 0x205F...0x206F, 0x3000, 0xFEFF: true
        default: isControl(scalar.value)
        }
    }
}
