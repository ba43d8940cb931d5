// Percent-encoding (RFC 3986 section 2.1), for URL queries and for values inside one line of text.

/// Encodes and decodes such text.
public enum PercentText {
    /// Leaves letters, digits, "-._~" and the characters of `kept` as they are.
    public static func encode(_ text: String, keeping kept: String = "") -> String {
        var output: [UInt8] = []
        for byte in text.utf8 {
            if (0x61...0x7a).contains(byte | 0x20) || (0x30...0x39).contains(byte) || "-._~".utf8.contains(byte) || kept.utf8.contains(byte)
            {
                output.append(byte)
            } else {
                output += ((byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)).utf8
            }
        }
        return String(decoding: output, as: UTF8.self)
    }

    /// Nil if an escape is incomplete, or the result is not UTF-8.
    public static func decode(_ text: String) -> String? {
        var output: [UInt8] = []
        var rest = Array(text.utf8)[...]
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                output.append(byte)
                continue
            }
            let digits = rest.prefix(2).compactMap { Character(Unicode.Scalar($0)).hexDigitValue }
            guard digits.count == 2 else { return nil }
            output.append(UInt8(digits[0] * 16 + digits[1]))
            rest = rest.dropFirst(2)
        }
        return String(validating: output, as: UTF8.self)
    }

    /// A URL's query, or a form's body.
    public static func query(_ pairs: [(String, String)]) -> String { pairs.map { "\($0.0)=\(encode($0.1))" }.joined(separator: "&") }
}
