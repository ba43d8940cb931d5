// Hexadecimal digits, and bytes written as two digits each.

/// Writes lower case and reads either case.
public enum Hex {
    /// The value of a digit; nil for any other byte.
    @inlinable public static func value(_ byte: UInt8) -> UInt8? {
        switch byte {
        case 0x30...0x39: byte - 0x30
        case 0x41...0x46: byte - 0x37
        case 0x61...0x66: byte - 0x57
        default: nil
        }
    }

    /// The digit for the low four bits.
    @inlinable public static func digit(_ value: UInt8) -> UInt8 { (value & 15) + (value & 15 < 10 ? 0x30 : 0x57) }

    public static func encode(_ bytes: some Sequence<UInt8>) -> String {
        var text: [UInt8] = []
        for byte in bytes {
            text.append(digit(byte >> 4))
            text.append(digit(byte))
        }
        return String(decoding: text, as: UTF8.self)
    }

    /// Nil unless the text consists of pairs of digits. Use `lowercaseOnly` where a value must have only one spelling.
    public static func decode(_ text: Span<UInt8>, lowercaseOnly: Bool = false) -> [UInt8]? {
        guard text.count.isMultiple(of: 2) else { return nil }
        var bytes = [UInt8](repeating: 0, count: text.count / 2)
        for index in text.indices {
            guard let value = value(text[index]), !lowercaseOnly || digit(value) == text[index] else { return nil }
            bytes[index / 2] = bytes[index / 2] << 4 | value
        }
        return bytes
    }

    public static func decode(_ text: some Sequence<UInt8>) -> [UInt8]? {
        let digits = Array(text)
        return decode(digits.span)
    }
}
