// XOR of bytes with a repeating four-byte key, as RFC 6455 section 5.3 masks payloads, 64 bytes at a time.

/// Applies the WebSocket mask to `bytes[range]` in place. `key` is the masking key as four bytes in wire order, first byte
/// in the lowest bits; `offset` is the position of `range`'s first byte in the payload, so that a payload may be
/// unmasked in pieces.
public func applyMask(_ bytes: inout MutableSpan<UInt8>, range: Range<Int>, key: UInt32, offset: Int) {
    precondition(range.lowerBound >= 0 && range.upperBound <= bytes.count, "applyMask out of range")
    unsafe bytes.withUnsafeMutableBytes { raw in
        guard let start = unsafe raw.baseAddress?.advanced(by: range.lowerBound) else { return }
        unsafe copyMasked(UnsafeRawBufferPointer(start: start, count: range.count), to: start, key: key, offset: offset)
    }
}

extension ByteBuffer {
    /// Appends the bytes as `applyMask` would leave them.
    public mutating func append(masking bytes: Span<UInt8>, key: UInt32, offset: Int) {
        if bytes.isEmpty { return }
        reserve(bytes.count)
        let target = unsafe storage! + tail
        unsafe bytes.withUnsafeBytes { unsafe copyMasked($0, to: target, key: key, offset: offset) }
        tail += bytes.count
    }
}

/// Appends the bytes as `applyMask` would leave them. Traps when they don't fit.
@_lifetime(output: copy output)
public func appendMasked(_ bytes: Span<UInt8>, key: UInt32, offset: Int, to output: inout OutputSpan<UInt8>) {
    precondition(bytes.count <= output.freeCapacity, "appendMasked without room")
    unsafe output.withUnsafeMutableBufferPointer { room, count in
        guard let target = unsafe room.baseAddress?.advanced(by: count) else { return }
        unsafe bytes.withUnsafeBytes { unsafe copyMasked($0, to: target, key: key, offset: offset) }
        count += bytes.count
    }
}

/// `target` is the source itself, or does not overlap it.
private func copyMasked(_ source: UnsafeRawBufferPointer, to target: UnsafeMutableRawPointer, key: UInt32, offset: Int) {
    let shift = UInt32(truncatingIfNeeded: (offset & 3) * 8)
    let rotated = shift == 0 ? key : (key >> shift) | (key << (32 - shift))
    let wide = UInt64(rotated) | UInt64(rotated) << 32
    let block: SIMD8<UInt64> = SIMD8(repeating: wide.littleEndian)
    let count = source.count
    var index = 0
    while index &+ 64 <= count {
        let words: SIMD8<UInt64> = unsafe source.loadUnaligned(fromByteOffset: index, as: SIMD8<UInt64>.self)
        unsafe target.storeBytes(of: words ^ block, toByteOffset: index, as: SIMD8<UInt64>.self)
        index &+= 64
    }
    while index + 8 <= count {
        let word = unsafe source.loadUnaligned(fromByteOffset: index, as: UInt64.self)
        unsafe target.storeBytes(of: word ^ wide.littleEndian, toByteOffset: index, as: UInt64.self)
        index += 8
    }
    var rest = wide
    while index < count {
        unsafe target.storeBytes(of: source[index] ^ UInt8(truncatingIfNeeded: rest), toByteOffset: index, as: UInt8.self)
        rest >>= 8
        index += 1
    }
}
