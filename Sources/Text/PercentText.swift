// Percent-encoding (RFC 3986 section 2.1), for URLs and for values inside one line of text.

/// Encodes and decodes such text.
public enum PercentText {
    @inlinable public static var sign: UInt8 { UInt8(ascii: "%") }

    /// Leaves letters, digits, "-._~" and the characters of `kept` as they are.
    public static func encode(_ text: String, keeping kept: String = "") -> String {
        encode(bytes: Array(text.utf8)) { ASCII.isAlphanumeric($0, or: "-._~") || kept.utf8.contains($0) }
    }

    /// A token's `sub`, as a service gets it in a header.
    public static func encode(subject: [UInt8]) -> String {
        encode(bytes: subject) { ASCII.isAlphanumeric($0, or: "-._~!#$&'()*+/:;=?@[]|") }
    }

    public static func encode(bytes: [UInt8], keeping isKept: (UInt8) -> Bool) -> String {
        var output: [UInt8] = []
        for byte in bytes {
            if isKept(byte) {
                output.append(byte)
            } else {
                output += [sign, ASCII.uppercased(Hex.digit(byte >> 4)), ASCII.uppercased(Hex.digit(byte))]
            }
        }
        return String(decoding: output, as: UTF8.self)
    }

    /// A URL's query, or a form's body.
    public static func query(_ pairs: [(String, String)]) -> String {
        pairs.map { "\(encode($0.0))=\(encode($0.1))" }.joined(separator: "&")
    }

    /// The byte that the escape at `index` stands for; nil if no complete escape starts there.
    @inlinable public static func escape(in text: Span<UInt8>, at index: Int) -> UInt8? {
        guard text[index] == sign, index + 2 < text.count, let high = Hex.value(text[index + 1]), let low = Hex.value(text[index + 2])
        else { return nil }
        return high << 4 | low
    }

    /// Nil if an escape is incomplete, or the result is not UTF-8.
    public static func decode(_ text: String) -> String? { decode(bytes: text.utf8).flatMap { String(validating: $0, as: UTF8.self) } }

    /// Nil if an escape is incomplete.
    public static func decode(bytes: some Sequence<UInt8>) -> [UInt8]? {
        let text = Array(bytes)
        var output: [UInt8] = []
        return decode(text.span, into: &output) ? output : nil
    }

    /// Leaves incomplete escapes as they are, and the escapes of `kept` too.
    public static func decodeLeniently(_ bytes: some Sequence<UInt8>, keeping kept: UInt8? = nil) -> [UInt8] {
        let text = Array(bytes)
        var output: [UInt8] = []
        _ = decode(text.span, keeping: kept, into: &output)
        return output
    }

    /// Appends the decoded text. Returns whether every percent sign was decoded.
    static func decode(_ text: Span<UInt8>, keeping kept: UInt8? = nil, into output: inout [UInt8]) -> Bool {
        var (index, isComplete) = (0, true)
        while index < text.count {
            if let byte = escape(in: text, at: index), byte != kept {
                output.append(byte)
                index += 3
            } else {
                if text[index] == sign { isComplete = false }
                output.append(text[index])
                index += 1
            }
        }
        return isComplete
    }
}
