// Lines in a service's response head that break the grammar of a field, and that browsers accept all the same.

import PikoMemory
import PikoText

/// Decides what becomes of such a line. Pure.
enum SloppyLine {
    /// The field of a line with white space before its colon (RFC 9112 section 5.1), or nil for a line that is no field.
    /// Throws if another reader could take the line for the message's length or start.
    static func field(_ bytes: Span<UInt8>, _ line: Range<Int>) throws(HTTPError) -> FieldLine? {
        if CharacterClass.hasBreaks(bytes, line) { throw .malformed("control character in a field value") }
        if CharacterClass.trim(bytes, line).isEmpty { throw .malformed("line of white space among the fields") }
        if equalsIgnoringCase(bytes, CharacterClass.trim(bytes, line).prefix(5), "http/") {
            throw .malformed("status line among the fields")
        }
        let colon = firstIndex(of: 0x3a, in: bytes, range: line)
        let name = CharacterClass.trim(bytes, line.lowerBound..<colon)
        let isField = colon < line.upperBound && name.lowerBound == line.lowerBound && CharacterClass.isToken(bytes, name)
        guard isField else {
            if mentionsFraming(bytes, line) { throw malformedFraming }
            return nil
        }
        let known = KnownHeader(token: bytes, name)
        if known == .contentLength || known == .transferEncoding { throw malformedFraming }
        return FieldLine(name: name, value: CharacterClass.trim(bytes, colon + 1..<line.upperBound), known: known)
    }

    private static let malformedFraming = HTTPError.malformed("malformed Content-Length or Transfer-Encoding field")

    /// Only letters count, because readers differ in what else they skip.
    private static func mentionsFraming(_ bytes: Span<UInt8>, _ line: Range<Int>) -> Bool {
        let letters = ASCII.lowercased(bytes.extracting(line)).filter { (0x61...0x7a).contains($0) }
        return letters.indices.contains { start in
            letters[start...].starts(with: "contentlength".utf8) || letters[start...].starts(with: "transferencoding".utf8)
        }
    }
}
