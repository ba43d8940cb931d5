// The bounds-checked reader behind our binary formats: control messages, gossip, and the state of sessions and nodes.

/// The errors that a format reports for unreadable bytes.
public protocol ByteReadError: Error {
    static var truncated: Self { get }
    static var invalidText: Self { get }
}

/// A position that never moves past the end. Every call takes the same bytes, because a struct cannot store a span.
public struct ByteReader<Failure: ByteReadError> {
    public var offset: Int

    @inlinable public init(at offset: Int = 0) { self.offset = offset }

    /// Skips `length` bytes and returns their range.
    @inlinable public mutating func take(_ length: Int, of bytes: Span<UInt8>) throws(Failure) -> Range<Int> {
        guard bytes.count - offset >= length else { throw .truncated }
        defer { offset += length }
        return offset..<offset + length
    }

    /// Reads a little-endian number of up to eight bytes.
    @inlinable mutating func number(_ bytes: Span<UInt8>, length: Int) throws(Failure) -> UInt64 {
        let start = try take(length, of: bytes).lowerBound
        var (value, index) = (UInt64(0), offset)
        while index > start {
            index -= 1
            value = value &<< 8 | UInt64(bytes[index])
        }
        return value
    }

    @inlinable public mutating func u8(_ bytes: Span<UInt8>) throws(Failure) -> UInt8 { UInt8(try number(bytes, length: 1)) }
    @inlinable public mutating func u16(_ bytes: Span<UInt8>) throws(Failure) -> UInt16 { UInt16(try number(bytes, length: 2)) }
    @inlinable public mutating func u32(_ bytes: Span<UInt8>) throws(Failure) -> UInt32 { UInt32(try number(bytes, length: 4)) }
    @inlinable public mutating func u64(_ bytes: Span<UInt8>) throws(Failure) -> UInt64 { try number(bytes, length: 8) }

    /// Reads `length` bytes of UTF-8.
    @inlinable public mutating func text(_ bytes: Span<UInt8>, length: Int) throws(Failure) -> String {
        let range = try take(length, of: bytes)
        do {
            return String(copying: try UTF8Span(validating: bytes.extracting(range)))
        } catch {
            throw .invalidText
        }
    }
}
