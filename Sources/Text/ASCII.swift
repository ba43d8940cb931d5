// ASCII letters and digits. Protocols ignore the case of ASCII letters only, whereas `String.lowercased()` turns the Kelvin sign into "k".

/// Classifies and converts bytes. Bytes outside ASCII are never letters, and never change.
public enum ASCII {
    @inlinable public static func isLetter(_ byte: UInt8) -> Bool { (byte | 0x20) &- 0x61 < 26 }

    @inlinable public static func isDigit(_ byte: UInt8) -> Bool { byte &- 0x30 < 10 }

    @inlinable public static func isAlphanumeric(_ byte: UInt8) -> Bool { isLetter(byte) || isDigit(byte) }

    /// Whether the byte is a letter, a digit or one of `others`.
    @inlinable public static func isAlphanumeric(_ byte: UInt8, or others: String) -> Bool {
        isAlphanumeric(byte) || others.utf8.contains(byte)
    }

    @inlinable public static func lowercased(_ byte: UInt8) -> UInt8 { byte &- 0x41 < 26 ? byte | 0x20 : byte }

    /// The bit that makes a letter lower case, in each of eight bytes. Digits and the dash have it too.
    @inlinable public static var lowerCaseBits: UInt64 { 0x2020_2020_2020_2020 }

    @inlinable public static func uppercased(_ byte: UInt8) -> UInt8 { byte &- 0x61 < 26 ? byte & ~0x20 : byte }

    @inlinable public static func lowercased(_ bytes: some Sequence<UInt8>) -> [UInt8] { bytes.map { lowercased($0) } }

    public static func lowercased(_ bytes: Span<UInt8>) -> [UInt8] { bytes.indices.map { lowercased(bytes[$0]) } }

    @inlinable public static func equalIgnoringCase(_ left: Span<UInt8>, _ right: Span<UInt8>) -> Bool {
        guard left.count == right.count else { return false }
        for index in left.indices where left[index] != right[index] && lowercased(left[index]) != lowercased(right[index]) { return false }
        return true
    }
}
