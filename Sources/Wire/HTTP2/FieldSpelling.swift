// HTTP/2 has field names in lower case, but the firmware of many devices finds a field only in its usual HTTP/1.1 spelling.

internal import PikoMemory

/// Writes the field names of an HTTP/2 request as a browser would over HTTP/1.1.
enum FieldSpelling {
    /// How far `appendCapitalized` reads past a name.
    private static let paddingBytes = 7

    /// `isPlain`: the name has only lower-case letters, digits, dashes and dots.
    @inline(__always)
    static func write(_ bytes: Span<UInt8>, _ name: Range<Int>, _ known: KnownHeader, isPlain: Bool, into text: inout ByteBuffer) {
        switch known {
        case .secWebSocketKey, .secWebSocketVersion, .secWebSocketAccept, .secWebSocketProtocol, .secWebSocketExtensions:
            let prefix: StaticString = "Sec-WebSocket-"
            text.append(prefix)
            writeWords(bytes, name.dropFirst(prefix.utf8CodeUnitCount), into: &text)
        case .other where equals(bytes, name, "soapaction"): text.append("SOAPAction")
        case _ where isPlain && bytes.count - name.upperBound >= paddingBytes: text.appendCapitalized(bytes, name)
        default: writeWords(bytes, name, into: &text)
        }
    }

    /// The same as `appendCapitalized`, for any name.
    @inline(never)
    private static func writeWords(_ bytes: Span<UInt8>, _ name: Range<Int>, into text: inout ByteBuffer) {
        var startsWord = true
        for index in name {
            let byte = bytes[index]
            let isLetter = (0x61...0x7a).contains(byte)
            text.append(startsWord && isLetter ? byte - 0x20 : byte)
            startsWord = byte == UInt8(ascii: "-") || byte == UInt8(ascii: ".")
        }
    }
}
