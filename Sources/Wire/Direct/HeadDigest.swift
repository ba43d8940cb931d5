// Detects HTTP proxies between a client and the server. See "Checking the path" in docs/dev/protocol-direct.md.
//
// The client ends its request head with a checksum of the bytes before it. A proxy that parses HTTP adds, reorders or respells fields, so
// the checksum no longer matches. This is not a security check: a client that lies only changes its own transport.

public import PikoMemory
import PikoText

/// The `x-piko-head` field.
public enum HeadDigest {
    /// What the server learns from a request head.
    public enum Finding: Sendable {
        /// The client did not ask for the check.
        case absent
        case intact
        case rewritten
    }

    /// Appends the field and the empty line. `head` must hold the request line and all other fields, and nothing else.
    public static func finish(_ head: inout ByteBuffer) {
        let end: [UInt8] = ending(after: head.span)
        head.append(end.span)
    }

    /// Checks a complete request head.
    public static func check(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Finding {
        guard let field = head.fields.first(where: { equalsIgnoringCase(bytes, $0.name, "x-piko-head") }) else { return .absent }
        let start: Int = field.name.lowerBound
        let found: [UInt8] = [UInt8](copying: bytes.extracting(start..<bytes.count))
        return found == ending(after: bytes.extracting(0..<start)) ? .intact : .rewritten
    }

    /// The checksum is 32-bit FNV-1a.
    private static func ending(after bytes: Span<UInt8>) -> [UInt8] {
        Array("x-piko-head: \(FNV.hash32(bytes))\r\n\r\n".utf8)
    }
}
