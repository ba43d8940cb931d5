// Compares header names with literals in a few instructions.

public import PikoText

/// A token of 2 to 24 bytes in lower case. Only compare it with a literal of the same length that has letters and dashes.
public struct FoldedToken: Equatable {
    /// They overlap if the token is short.
    @usableFromInline let words: (first: UInt64, middle: UInt64, last: UInt64)

    /// `bytes[range]` must have no control characters. Traps when `range` is out of bounds.
    @inlinable @inline(__always)
    public init(_ bytes: Span<UInt8>, _ range: Range<Int>) {
        let token = bytes.extracting(range)
        self = unsafe token.withUnsafeBytes { unsafe FoldedToken($0) }
    }

    /// The compiler turns this into constants.
    @inlinable @inline(__always)
    public init(_ literal: StaticString) {
        unsafe self.init(UnsafeRawBufferPointer(start: literal.utf8Start, count: literal.utf8CodeUnitCount))
    }

    @inlinable @inline(__always)
    init(_ raw: UnsafeRawBufferPointer) {
        @inline(__always) func word<Word: FixedWidthInteger & BitwiseCopyable>(_ offset: Int, _: Word.Type) -> UInt64 {
            UInt64(truncatingIfNeeded: unsafe raw.loadUnaligned(fromByteOffset: offset, as: Word.self)) | ASCII.lowerCaseBits
        }
        let count = raw.count
        if count >= 8 {
            words = (word(0, UInt64.self), word(count / 2 - 4, UInt64.self), word(count - 8, UInt64.self))
        } else if count >= 4 {
            words = (word(0, UInt32.self), 0, word(count - 4, UInt32.self))
        } else {
            words = count >= 2 ? (word(0, UInt16.self), 0, word(count - 2, UInt16.self)) : (0, 0, 0)
        }
    }

    @inlinable @inline(__always)
    public static func == (left: FoldedToken, right: FoldedToken) -> Bool {
        left.words.first == right.words.first && left.words.middle == right.words.middle && left.words.last == right.words.last
    }
}
