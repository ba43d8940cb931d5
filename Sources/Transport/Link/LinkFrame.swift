// The header of a frame on a link between two workers. Pure. See docs/dev/protocol-link.md.

/// One frame's header.
struct LinkFrame: Equatable {
    enum Kind: UInt8 {
        /// A new exchange takes the slot. The payload says who its client is.
        case begin = 1
        case data
        /// The reader has taken `length` bytes. There is no payload.
        case window
        /// A half-close, an orderly end of both directions, and a cut. The `length` of a cut is its cause's `resetCode`.
        case finish, close, reset
        /// The sender begins no more exchanges on this link.
        case last
        /// Between nodes: the payload shows that the sender holds a key of the cluster.
        case proof
    }

    static let bytes = 12
    /// Exchanges that each side may have open.
    static let slotsMax = 65_536
    static let introductionBytesMax = 256

    var kind: Kind
    /// Whether the frame's sender began the exchange. Each side numbers its own slots.
    var isFromOpener = true
    var slot: UInt16 = 0
    /// Tells an exchange from earlier ones in the same slot.
    var serial: UInt32 = 0
    var length: UInt32 = 0

    var encoded: [12 of UInt8] {
        func byte(_ number: UInt32, _ place: UInt32) -> UInt8 { UInt8(truncatingIfNeeded: number >> (8 * place)) }
        return [
            kind.rawValue, isFromOpener ? 1 : 0, byte(UInt32(slot), 0), byte(UInt32(slot), 1),
            byte(serial, 0), byte(serial, 1), byte(serial, 2), byte(serial, 3),
            byte(length, 0), byte(length, 1), byte(length, 2), byte(length, 3),
        ]
    }
}

extension LinkFrame {
    /// Reads the first 12 bytes. Nil if they are no header.
    init?(_ bytes: Span<UInt8>) {
        guard bytes.count >= Self.bytes, let kind = Kind(rawValue: bytes[0]), bytes[1] <= 1 else { return nil }
        self.init(kind: kind, isFromOpener: bytes[1] == 1, slot: UInt16(bytes[2]) | UInt16(bytes[3]) << 8)
        for place in 0..<4 {
            serial |= UInt32(bytes[4 + place]) << UInt32(8 * place)
            length |= UInt32(bytes[8 + place]) << UInt32(8 * place)
        }
        if kind == .begin || kind == .proof, !isFromOpener || length == 0 || length > Self.introductionBytesMax { return nil }
    }
}
