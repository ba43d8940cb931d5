// FNV-1a. Its values are stored and sent to other versions, so they must never change.

/// A fast hash that is the same in every process. Anyone can construct collisions.
public enum FNV {
    /// The 64-bit hash of no bytes.
    @inlinable public static var basis64: UInt64 { 0xcbf2_9ce4_8422_2325 }
    @inlinable static var basis32: UInt32 { 0x811c_9dc5 }

    /// The hash after one more byte.
    @inlinable public static func step(_ hash: UInt64, _ byte: UInt8) -> UInt64 { (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
    @inlinable static func step(_ hash: UInt32, _ byte: UInt8) -> UInt32 { (hash ^ UInt32(byte)) &* 0x100_0193 }

    @inlinable public static func hash64(_ bytes: some Sequence<UInt8>) -> UInt64 { bytes.reduce(basis64, step) }

    @inlinable public static func hash32(_ bytes: some Sequence<UInt8>) -> UInt32 { bytes.reduce(basis32, step) }

    @inlinable public static func hash64(_ bytes: Span<UInt8>) -> UInt64 {
        var hash = basis64
        for index in bytes.indices { hash = step(hash, bytes[index]) }
        return hash
    }

    @inlinable public static func hash32(_ bytes: Span<UInt8>) -> UInt32 {
        var hash = basis32
        for index in bytes.indices { hash = step(hash, bytes[index]) }
        return hash
    }
}
