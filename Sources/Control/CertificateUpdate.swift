// Changes of a worker's automatic certificates. They come in the memory file of a `credentials` message that has the field
// `certificates`, because they hold keys.
//
// Each is: kind (1 byte), name length (2), time (8), value length (4), the name and the value. Numbers are little-endian.

import PikoBase
public import PikoMemory

/// One change.
public struct CertificateUpdate: Equatable, Sendable {
    public enum Kind: UInt8, Sendable {
        /// The value is a key and a chain (PEM) that expire at `time`.
        case certificate = 1
        /// The name is managed. Until `time`, an order is in progress. The value, if any, tells agents why the last one failed.
        case ordering = 2
        case forgotten = 3
        /// The name whose certificate serves clients that send no name.
        case main = 4
        case noCertificates = 5
        case noChallenges = 6
        /// The name is "HOST/TOKEN", and the value is the response's body.
        case httpChallenge = 7
        /// The value is a key and a certificate (PEM).
        case tlsChallenge = 8
    }

    public var kind: Kind
    public var name: String
    /// In seconds since 1970.
    public var time: Int64
    /// The place of the value in the file.
    public var value: Range<Int>

    public static let fileBytesMax = 4 << 20
    public static let headerBytes = 15

    public static func append(_ kind: Kind, _ name: String, time: Int64, _ value: Span<UInt8>, to buffer: inout ByteBuffer) {
        buffer.append(kind.rawValue)
        for (number, length) in [(Int64(name.utf8.count), 2), (time, 8), (Int64(value.count), 4)] {
            for index in 0..<length { buffer.append(UInt8(truncatingIfNeeded: number >> (8 * index))) }
        }
        buffer.append(name)
        buffer.append(value)
    }

    /// Skips kinds of later versions.
    public static func all(in bytes: Span<UInt8>) throws(ControlError) -> [CertificateUpdate] {
        var cursor = Cursor()
        var updates: [CertificateUpdate] = []
        while cursor.offset < bytes.count {
            let kind = Kind(rawValue: try cursor.u8(bytes))
            let nameLength = Int(try cursor.u16(bytes))
            let time = Int64(bitPattern: try cursor.u64(bytes))
            let valueLength = Int(try cursor.u32(bytes))
            let name = String(decoding: try cursor.array(bytes, count: nameLength), as: UTF8.self)
            let value = try cursor.take(valueLength, of: bytes)
            if let kind { updates.append(CertificateUpdate(kind: kind, name: name, time: time, value: value)) }
        }
        return updates
    }
}
