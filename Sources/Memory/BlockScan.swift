// Scans of 16 bytes at a time, for ordinary header and log lines. Each stops at the first byte that needs a closer look.
//
// A scan may read past its `end`, but never past the span. So pass the whole head, not a slice of it.

public import PikoText

@usableFromInline typealias BlockMask = SIMDMask<SIMD16<Int8>>

/// The operands have names and types: otherwise the compiler takes the generic operators, which compare lane by lane.
@inlinable @inline(__always)
func within(_ block: SIMD16<UInt8>, _ first: UInt8, _ last: UInt8) -> BlockMask {
    let (low, high): (SIMD16<UInt8>, SIMD16<UInt8>) = (SIMD16<UInt8>(repeating: first), SIMD16<UInt8>(repeating: last))
    let isFrom: BlockMask = block .>= low
    let isUpTo: BlockMask = block .<= high
    return isFrom .& isUpTo
}

/// The index of the first byte from `start` on for which `stops` holds, or `end`.
@inlinable @inline(__always)
func firstStop(
    in bytes: Span<UInt8>, from start: Int, to end: Int, _ stops: (SIMD16<UInt8>) -> BlockMask, _ stopsOne: (UInt8) -> Bool
) -> Int {
    precondition(start >= 0 && start <= end && end <= bytes.count, "scan out of range")
    return unsafe bytes.withUnsafeBytes { raw in
        var index = start
        while index &+ 16 <= raw.count {
            let block = unsafe raw.loadUnaligned(fromByteOffset: index, as: SIMD16<UInt8>.self)
            let halves = unsafe unsafeBitCast(stops(block), to: SIMD2<UInt64>.self)
            let (low, high) = (UInt64(littleEndian: halves[0]), UInt64(littleEndian: halves[1]))
            if low | high != 0 {
                return min(end, index &+ (low != 0 ? low.trailingZeroBitCount : 64 &+ high.trailingZeroBitCount) &>> 3)
            }
            index &+= 16
            if index >= end { return end }
        }
        while index < end, unsafe !stopsOne(raw[index]) { index &+= 1 }
        return index
    }
}

/// The end of a run of letters, digits and dashes.
@inlinable @inline(__always)
public func endOfPlainName(in bytes: Span<UInt8>, from start: Int, to end: Int) -> Int {
    firstStop(in: bytes, from: start, to: end) { block in
        let isLetter: BlockMask = within(block, 0x61, 0x7a) .| within(block, 0x41, 0x5a)
        return .!(isLetter .| within(block, 0x30, 0x39) .| within(block, 0x2d, 0x2d))
    } _: { byte in
        !ASCII.isAlphanumeric(byte) && byte != 0x2d
    }
}

/// The end of a run of lower-case letters, digits, dashes and dots: the usual host name, or field name of HTTP/2.
@inlinable @inline(__always)
public func endOfLowerCaseName(in bytes: Span<UInt8>, from start: Int, to end: Int) -> Int {
    firstStop(in: bytes, from: start, to: end) { block in
        let isAlphanumeric: BlockMask = within(block, 0x61, 0x7a) .| within(block, 0x30, 0x39)
        return .!(isAlphanumeric .| within(block, 0x2d, 0x2e))
    } _: { byte in
        byte &- 0x61 >= 26 && !ASCII.isDigit(byte) && byte != 0x2d && byte != 0x2e
    }
}

/// The end of a run without spaces and the control characters below them.
@inlinable @inline(__always)
public func endOfWord(in bytes: Span<UInt8>, from start: Int, to end: Int) -> Int {
    firstStop(in: bytes, from: start, to: end) { block in
        within(block, 0, 0x20)
    } _: { byte in
        byte <= 0x20
    }
}

/// The end of a run without control characters; a tab is one.
@inlinable @inline(__always)
public func endOfPlainValue(in bytes: Span<UInt8>, from start: Int, to end: Int) -> Int {
    firstStop(in: bytes, from: start, to: end) { block in
        within(block, 0, 0x1f) .| within(block, 0x7f, 0x7f)
    } _: { byte in
        byte < 0x20 || byte == 0x7f
    }
}

/// The end of a run without percent signs, semicolons and question marks.
@inlinable @inline(__always)
public func endOfPlainPath(in bytes: Span<UInt8>, from start: Int, to end: Int) -> Int {
    firstStop(in: bytes, from: start, to: end) { block in
        within(block, 0x25, 0x25) .| within(block, 0x3b, 0x3b) .| within(block, 0x3f, 0x3f)
    } _: { byte in
        byte == 0x25 || byte == 0x3b || byte == 0x3f
    }
}

/// The end of a run of printable ASCII without quotes and backslashes.
@inlinable @inline(__always)
public func endOfPlainText(in bytes: Span<UInt8>, from start: Int, to end: Int) -> Int {
    firstStop(in: bytes, from: start, to: end) { block in
        (.!within(block, 0x20, 0x7e)) .| within(block, 0x22, 0x22) .| within(block, 0x5c, 0x5c)
    } _: { byte in
        byte &- 0x20 > 0x5e || byte == 0x22 || byte == 0x5c
    }
}
