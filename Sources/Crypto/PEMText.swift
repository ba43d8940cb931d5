// PEM (RFC 7468) as it is found in files and variables: in another encoding, indented, with other line ends, with "\n" written out, or
// with its lines run together. OpenSSL takes none of these; the bytes that are meant are the same.

internal import PikoBase
internal import PikoText

/// Text with certificates or keys.
enum PEMText {
    /// The text in the form that OpenSSL reads. What is no PEM comes out as it came, and OpenSSL refuses it. The given bytes are
    /// overwritten: there may be a private key in them.
    static func normalised(_ bytes: inout [UInt8]) -> [UInt8] {
        defer { SecretBytes.wipe(&bytes) }
        var text = SavedText.utf8(bytes)
        defer { SecretBytes.wipe(&text) }
        var output: [UInt8] = []
        // Nothing is left behind by growing.
        output.reserveCapacity(2 * text.count + 128)
        var rest = text[...]
        while let begin = rest.firstRange(of: beginMark), let label = label(rest[begin.upperBound...]) {
            let end = endMark + label + dashes
            let body = rest[(begin.upperBound + label.count + dashes.count)...]
            guard let close = body.firstRange(of: end) else { break }
            append(body[..<close.lowerBound], label: label, to: &output)
            rest = rest[close.upperBound...]
        }
        if output.isEmpty { output.append(contentsOf: text) }
        return output
    }

    private static let beginMark = Array("-----BEGIN ".utf8)
    private static let endMark = Array("-----END ".utf8)
    private static let dashes = Array("-----".utf8)
    private static let lineBytes = 64
    private static let newline = UInt8(ascii: "\n")

    /// "PRIVATE KEY" of "PRIVATE KEY-----".
    private static func label(_ text: ArraySlice<UInt8>) -> ArraySlice<UInt8>? {
        guard let end = text.firstRange(of: dashes) else { return nil }
        let label = text[..<end.lowerBound]
        return label.allSatisfy { $0 >= 0x20 && $0 < 0x7f } ? label : nil
    }

    private static func append(_ body: ArraySlice<UInt8>, label: ArraySlice<UInt8>, to output: inout [UInt8]) {
        output += beginMark + label + dashes
        output.append(newline)
        if body.contains(UInt8(ascii: ":")) {
            // Headers of an encrypted key have lines of their own.
            appendLines(body, to: &output)
        } else {
            appendBase64(body, to: &output)
        }
        output += endMark + label + dashes
        output.append(newline)
    }

    private static func appendLines(_ body: ArraySlice<UInt8>, to output: inout [UInt8]) {
        var isFirst = true
        for line in body.split(omittingEmptySubsequences: false, whereSeparator: { $0 == newline }) {
            let line = line.drop { isBlank($0) }
            if isFirst, line.isEmpty { isFirst = false; continue }
            isFirst = false
            output.append(contentsOf: line.filter { $0 != UInt8(ascii: "\r") })
            output.append(newline)
        }
        if output.suffix(2).elementsEqual([newline, newline]) { output.removeLast() }
    }

    private static func appendBase64(_ body: ArraySlice<UInt8>, to output: inout [UInt8]) {
        var column = 0
        var index = body.startIndex
        while index < body.endIndex {
            let byte = body[index]
            index += 1
            if isBlank(byte) { continue }
            // "\n" and "\r" as two characters, as variables have them.
            if byte == UInt8(ascii: "\\"), index < body.endIndex, body[index] == UInt8(ascii: "n") || body[index] == UInt8(ascii: "r") {
                index += 1
                continue
            }
            output.append(byte)
            column += 1
            if column == lineBytes {
                output.append(newline)
                column = 0
            }
        }
        if column > 0 { output.append(newline) }
    }

    private static func isBlank(_ byte: UInt8) -> Bool { byte == 0x20 || (9...13).contains(byte) }
}
