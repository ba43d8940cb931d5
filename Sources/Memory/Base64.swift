// Base64 in both of its alphabets. Decoding is strict, so each value has exactly one text: it rejects white space, the other alphabet,
// wrong padding and bits set after the last byte.

/// A Base64 coder.
package enum Base64 {
    /// With padding (RFC 4648 section 4).
    case standard
    /// URL-safe and without padding, as in tokens and key sets (RFC 7515 section 2).
    case url

    private static let padding = UInt8(ascii: "=")

    package func encode(_ bytes: Span<UInt8>, into buffer: inout ByteBuffer) {
        for start in stride(from: 0, to: bytes.count, by: 3) {
            let length = min(3, bytes.count - start)
            var group: UInt32 = 0
            for index in 0..<length { group |= UInt32(bytes[start + index]) << (16 - 8 * index) }
            for index in 0...length { buffer.append(character(UInt8(group >> (18 - 6 * index) & 63))) }
            for _ in length..<3 where self == .standard { buffer.append(Self.padding) }
        }
    }

    package func encode(_ bytes: [UInt8]) -> [UInt8] {
        var text = ByteBuffer()
        encode(bytes.span, into: &text)
        return [UInt8](copying: text.span)
    }

    /// Returns nil unless the text is a canonical encoding.
    package func decode(_ text: Span<UInt8>) -> [UInt8]? {
        var digits = text.count
        if self == .standard {
            guard digits % 4 == 0 else { return nil }
            while digits > max(0, text.count - 2), text[digits - 1] == Self.padding { digits -= 1 }
        }
        var bytes: [UInt8] = []
        bytes.reserveCapacity(digits * 3 / 4)
        var (pending, bits) = (0, 0)
        for index in 0..<digits {
            guard let value = value(text[index]) else { return nil }
            pending = pending << 6 | Int(value)
            bits += 6
            guard bits >= 8 else { continue }
            bits -= 8
            bytes.append(UInt8(pending >> bits))
            pending &= (1 << bits) - 1
        }
        return bits < 6 && pending == 0 ? bytes : nil
    }

    private func character(_ value: UInt8) -> UInt8 {
        switch value {
        case 0..<26: UInt8(ascii: "A") + value
        case 26..<52: UInt8(ascii: "a") + value - 26
        case 52..<62: UInt8(ascii: "0") + value - 52
        case 62: UInt8(ascii: self == .url ? "-" : "+")
        default: UInt8(ascii: self == .url ? "_" : "/")
        }
    }

    private func value(_ digit: UInt8) -> UInt8? {
        switch digit {
        case UInt8(ascii: "A")...UInt8(ascii: "Z"): digit - UInt8(ascii: "A")
        case UInt8(ascii: "a")...UInt8(ascii: "z"): digit - UInt8(ascii: "a") + 26
        case UInt8(ascii: "0")...UInt8(ascii: "9"): digit - UInt8(ascii: "0") + 52
        case character(62): 62
        case character(63): 63
        default: nil
        }
    }
}
