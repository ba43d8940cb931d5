// Narrows a request's Accept-Encoding (RFC 9110 section 12.5.3), so that the inspector can read the response.

public import PikoMemory
import PikoText

/// Edits the header in place.
public enum AcceptEncoding {
    /// Removes every coding but gzip. It never adds gzip, because the client must understand the response: an empty value asks for no
    /// compression. Leading spaces keep the value's length, so the ranges in `head` stay valid.
    public static func keepOnlyGzip(_ head: Head, in buffer: inout ByteBuffer) {
        for field in head.fields {
            guard equalsIgnoringCase(buffer.span, field.name, "accept-encoding") else { continue }
            let codings = [UInt8](copying: buffer.span.extracting(field.value)).filter { $0 != 0x20 && $0 != 0x09 }.split(separator: 0x2c)
            let gzip = codings.first { coding in ASCII.lowercased(coding.prefix { $0 != 0x3b }).elementsEqual("gzip".utf8) } ?? []
            let value = [UInt8](repeating: 0x20, count: field.value.count - gzip.count) + gzip
            var bytes = buffer.mutableSpan
            for (index, byte) in zip(field.value, value) { bytes[index] = byte }
        }
    }
}
