// The first bytes of a stream on a data connection of the `direct` transport: who the client is. docs/dev/protocol-direct.md
// specifies them. After them nothing is framed.
//
//     0   magic "PIKO"          4   version 1           5   flags          6   zero, 2 bytes
//     8   address, 16 bytes (IPv4 mapped into IPv6; zero: none)           24   port, big-endian
//     26  zero, 6 bytes

public import PikoMemory

/// The preamble of a stream.
public enum DirectPreamble {
    /// Its length; always the same.
    public static let byteCount = 32
    /// Bytes of the encoded address with its port.
    public static let addressBytes = 18

    private static let magic: StaticString = "PIKO"
    private static let version: UInt8 = 1
    private static let addressStart = 8

    /// The flag with which the server asks for `reached` or `unreached` as the stream's first byte.
    private static let asksFlag: UInt8 = 1
    /// The flag that says that both sides close TLS, and that the stream follows outside it.
    private static let leavesTLSFlag: UInt8 = 2
    /// The service has taken a connection; its bytes follow.
    public static let reached: UInt8 = 0x06
    /// The service could not be reached, and the stream ends.
    public static let unreached: UInt8 = 0x15

    /// Appends the preamble of a client whose address has these 18 bytes: 16 of the address, then the port. `asks`: the agent is to say
    /// first whether it reached its service.
    public static func write(client: Span<UInt8>, asks: Bool = false, leavesTLS: Bool = false, into buffer: inout ByteBuffer) {
        precondition(client.count == addressBytes, "an address of 18 bytes")
        buffer.append(magic)
        buffer.append(version)
        buffer.append((asks ? asksFlag : 0) | (leavesTLS ? leavesTLSFlag : 0))
        for _ in 6..<addressStart { buffer.append(0) }
        buffer.append(client)
        for _ in (addressStart + addressBytes)..<byteCount { buffer.append(0) }
    }

    /// Where the client's 18 address bytes lie; nil when `bytes`, of which there must be 32, are no preamble of a version
    /// that we know. Reserved bytes may have a meaning in a later minor change and are not looked at; flags change how the
    /// stream is read, so an unknown one is refused.
    public static func clientRange(_ bytes: Span<UInt8>, mayLeaveTLS: Bool = false) -> Range<Int>? {
        precondition(bytes.count == byteCount)
        let magicBytes: [4 of UInt8] = [0x50, 0x49, 0x4b, 0x4f]
        for index in 0..<4 where bytes[index] != magicBytes[index] { return nil }
        let knownFlags = mayLeaveTLS ? asksFlag | leavesTLSFlag : asksFlag
        guard bytes[4] == version, bytes[5] & ~knownFlags == 0 else { return nil }
        return addressStart..<addressStart + addressBytes
    }

    /// Whether the server of such a preamble asks whether the service is reached.
    public static func asks(_ bytes: Span<UInt8>) -> Bool { bytes[5] & asksFlag != 0 }

    public static func leavesTLS(_ bytes: Span<UInt8>) -> Bool { bytes[5] & leavesTLSFlag != 0 }
}
