// Heads of responses with lines that can't be passed on as they stand. They are read with one meaning, written anew from their parts, and
// then read again as any other: so everything behind the parser sees lines that are strict.

public import PikoMemory

extension Head {
    /// The field of a service's line. Nil if the line continues the last field, or is dropped.
    mutating func readLoosely(_ bytes: Span<UInt8>, _ line: Range<Int>) throws(HTTPError) -> FieldLine? {
        if CharacterClass.isSpace(bytes[line.lowerBound]), let last = fields.last {
            let endOfLast = PikoMemory.firstIndex(of: 0x0a, in: bytes, range: last.value.upperBound..<line.lowerBound)
            if endOfLast + 1 == line.lowerBound {
                try unfold(bytes, line, after: last)
                return nil
            }
        }
        if let field = try? FieldLine(bytes, line, isTolerant: true) { return field }
        isLoose = true
        hasDoubtfulFraming = true
        return try SloppyLine.field(bytes, line)
    }

    /// Joins a line that begins with white space to the field before it (RFC 9112 section 5.2).
    private mutating func unfold(_ bytes: Span<UInt8>, _ line: Range<Int>, after last: HeaderField) throws(HTTPError) {
        // Readers that know no folding would see another length.
        guard last.known != .contentLength, last.known != .transferEncoding else {
            throw .malformed("folded Content-Length or Transfer-Encoding field")
        }
        let rest = CharacterClass.trim(bytes, line)
        guard !rest.isEmpty else { throw .malformed("line of white space among the fields") }
        if CharacterClass.hasBreaks(bytes, rest) { throw .malformed("control character in a field value") }
        let start = last.value.isEmpty ? rest.lowerBound : last.value.lowerBound
        fields[fields.count - 1] = HeaderField(name: last.name, value: start..<rest.upperBound, known: last.known)
        isLoose = true
    }

    /// Writes the head of a response with its parts as they were read: lines end with CRLF, and what is no text, folds included, is a
    /// space.
    func writeTidy(_ bytes: Span<UInt8>, into output: inout ByteBuffer) {
        output.append(minorVersion == 0 ? "HTTP/1.0 " : "HTTP/1.1 ")
        output.appendDecimal(UInt64(status))
        output.append(0x20)
        Self.appendText(bytes, reason, into: &output)
        output.append("\r\n")
        for field in fields {
            output.append(bytes.extracting(field.name))
            output.append(": ")
            Self.appendText(bytes, field.value, into: &output)
            output.append("\r\n")
        }
        output.append("\r\n")
    }

    private static func appendText(_ bytes: Span<UInt8>, _ range: Range<Int>, into output: inout ByteBuffer) {
        var start = range.lowerBound
        while start < range.upperBound {
            let control = firstControl(in: bytes, range: start..<range.upperBound)
            output.append(bytes.extracting(start..<control))
            if control < range.upperBound { output.append(0x20) }
            start = control + 1
        }
    }
}

/// Reads the heads of responses that are passed on. A loose one is held until `tidy` has written it anew.
public struct TidyHeadParser: Sendable {
    /// Loose heads of one exchange, interim ones included: each costs a copy of what came behind it.
    private static let looseHeadsMax = 8

    private var parser: HeadParser
    private var looseHeads = 0
    /// Whether a loose head has ruled out another exchange. Its tidy form may not show that.
    private var endsConnection = false
    /// A loose head is whole: it and what follows are to be given to `tidy`, and the outcome to `parse`.
    public private(set) var isHolding = false

    public init(limits: HeadLimits = HeadLimits()) { parser = HeadParser(kind: .response, limits: limits, isTolerant: true) }

    /// As of `HeadParser`; never complete with a loose head.
    public mutating func parse(_ bytes: Span<UInt8>, into head: inout Head) throws(HTTPError) -> HeadParser.Progress {
        guard try parser.parse(bytes, into: &head) == .complete else { return .incomplete }
        guard head.isLoose else {
            if endsConnection { head.hasDoubtfulFraming = true }
            return .complete
        }
        if head.hasDoubtfulFraming { endsConnection = true }
        looseHeads += 1
        guard looseHeads <= Self.looseHeadsMax else { throw HTTPError(status: 502, reason: "too many interim responses") }
        isHolding = true
        return .incomplete
    }

    /// Forgets the head at hand; the next call begins another.
    public mutating func reset() {
        parser.reset()
        isHolding = false
    }

    /// Begins another exchange, with these limits for its heads.
    public mutating func beginExchange(_ limits: HeadLimits) {
        looseHeads = 0
        endsConnection = false
        parser.limits = limits
    }

    /// Writes the head that is held, and what follows it in `bytes`.
    public mutating func tidy(_ head: Head, _ bytes: Span<UInt8>, into output: inout ByteBuffer) {
        precondition(isHolding, "no head is held")
        head.writeTidy(bytes, into: &output)
        output.append(bytes.extracting(head.length..<bytes.count))
        reset()
    }
}
