// Hexadecimal digits, eight at a time, for the trace IDs that every request has.

/// Eight lower-case hexadecimal digits, the first in the lowest byte.
@inlinable @inline(__always)
func hexadecimalWord(_ number: UInt32) -> UInt64 {
    var word = UInt64(number)
    word = (word | word &<< 16) & 0x0000_ffff_0000_ffff
    word = (word | word &<< 8) & 0x00ff_00ff_00ff_00ff
    word = (word | word &<< 4) & 0x0f0f_0f0f_0f0f_0f0f
    let letters: UInt64 = (word &+ 0x0606_0606_0606_0606) &>> 4 & 0x0101_0101_0101_0101
    return (word &+ 0x3030_3030_3030_3030 &+ letters &* 39).byteSwapped
}

/// The 32 lower-case hexadecimal digits of two numbers.
@inlinable @inline(__always)
public func hexadecimalDigits(_ high: UInt64, _ low: UInt64) -> InlineArray<32, UInt8> {
    @inline(__always) func word(_ number: UInt64) -> UInt64 { hexadecimalWord(UInt32(truncatingIfNeeded: number)).littleEndian }
    return unsafe unsafeBitCast((word(high &>> 32), word(high), word(low &>> 32), word(low)), to: InlineArray<32, UInt8>.self)
}

/// The number of the eight lower-case hexadecimal digits at `start`; nil if there is another byte among them.
@inlinable @inline(__always)
public func hexadecimalNumber(_ bytes: Span<UInt8>, at start: Int) -> UInt32? {
    precondition(start >= 0 && start <= bytes.count &- 8, "hexadecimalNumber out of range")
    let text = unsafe bytes.withUnsafeBytes { unsafe UInt64(littleEndian: $0.loadUnaligned(fromByteOffset: start, as: UInt64.self)) }
    let letters: UInt64 = text &>> 6 & 0x0101_0101_0101_0101
    var word: UInt64 = (((text & 0x0f0f_0f0f_0f0f_0f0f) &+ letters &* 9) & 0x0f0f_0f0f_0f0f_0f0f).byteSwapped
    word = (word | word &>> 4) & 0x00ff_00ff_00ff_00ff
    word = (word | word &>> 8) & 0x0000_ffff_0000_ffff
    let number = UInt32(truncatingIfNeeded: word | word &>> 16)
    return hexadecimalWord(number) == text ? number : nil
}
