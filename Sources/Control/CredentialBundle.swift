// What a worker needs for TLS and may not read by itself: certificates, private keys, authorities, keys of tickets. It comes in
// a memory file beside `ControlMessage.credentials`, because it is secret and may be long.
//
// Bytes: entries, one behind the other: kind (1 byte), port (1 byte, 0: none), length (4 bytes, little-endian), and so many
// bytes. The key of a certificate follows it. Reading gives places in the bytes and copies nothing, so that whoever reads knows
// where secrets are.

public import PikoBase
public import PikoMemory

/// What an entry holds.
public enum CredentialKind: UInt8, Sendable {
    /// A certificate of a port with its chain (PEM); the first one of a port is its default.
    case certificate = 1
    /// Its private key (PEM).
    case key = 2
    /// Who signs the certificates of the port's clients (PEM).
    case clientAuthorities = 3
    /// A key of tickets, the newest first.
    case ticketKey = 4
    /// This node's certificate towards other nodes, and its key.
    case nodeCertificate = 5
    case nodeKey = 6
    /// Who signs the certificates of other nodes (PEM); empty: everybody is taken. Without it, other nodes are talked to
    /// without TLS.
    case nodeAuthorities = 7
    /// The first port (2 bytes, little-endian) of the entry of `proxy.ports` to which the next entries of the port `tcp` belong.
    case tcpPort = 8
    /// Between a certificate and its key: the pair's number (8 bytes, little-endian), and the text of its `CertificateSummary`.
    case summary = 9
    /// The port's next pairs, by their numbers. They were in the last bundle, or earlier in this one.
    case knownPairs = 10
}

/// One entry of a bundle.
public struct CredentialEntry: Equatable, Sendable {
    public var kind: CredentialKind
    public var port: ListenerKind?
    /// Where its bytes are.
    public var range: Range<Int>
}

/// Bytes and places of a bundle.
public enum CredentialBundle {
    /// A whole bundle.
    public static let bytesMax = 64 << 20
    /// Of all ports. A certificate takes up to three.
    public static let entriesMax = 32_768

    static let headerBytes = 6

    /// Appends an entry.
    public static func append(_ kind: CredentialKind, port: ListenerKind? = nil, _ bytes: Span<UInt8>, to buffer: inout ByteBuffer) {
        buffer.append(kind.rawValue)
        buffer.append(port?.rawValue ?? 0)
        for index in 0..<4 { buffer.append(UInt8(truncatingIfNeeded: bytes.count >> (8 * index))) }
        buffer.append(bytes)
    }

    /// The bytes of a pair's number.
    public static let numberBytes = 8

    public static func append(pairNumber number: UInt64, to bytes: inout [UInt8]) {
        for index in 0..<numberBytes { bytes.append(UInt8(truncatingIfNeeded: number >> (8 * index))) }
    }

    /// Reads the value of `knownPairs`, or the start of a `summary`.
    public static func pairNumbers(_ bytes: Span<UInt8>) throws(ControlError) -> [UInt64] {
        var numbers: [UInt64] = []
        var cursor = Cursor()
        while cursor.offset < bytes.count { numbers.append(try cursor.u64(bytes)) }
        return numbers
    }

    /// Makes room in an empty buffer, so that it does not move, and leave a copy behind, while it is filled.
    public static func makeRoom(_ length: Int, in buffer: inout ByteBuffer) {
        let zeros = [UInt8](repeating: 0, count: length)
        buffer.append(zeros.span)
        buffer.removeAll()
    }

    /// Bytes that an entry takes beside its own.
    public static let entryBytes = headerBytes

    /// The entries of a whole bundle.
    public static func entries(_ bytes: Span<UInt8>) throws(ControlError) -> [CredentialEntry] {
        var entries: [CredentialEntry] = []
        var cursor = Cursor()
        while cursor.offset < bytes.count {
            let (rawKind, number, length) = (try cursor.u8(bytes), try cursor.u8(bytes), Int(try cursor.u32(bytes)))
            guard entries.count < entriesMax else { throw .oversized }
            guard let kind = CredentialKind(rawValue: rawKind) else { throw .invalidValue }
            let port = ListenerKind(rawValue: number)
            guard number == 0 || port != nil else { throw .invalidValue }
            entries.append(CredentialEntry(kind: kind, port: port, range: try cursor.take(length, of: bytes)))
        }
        return entries
    }
}
