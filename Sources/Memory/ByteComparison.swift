// Compares and hashes long runs of bytes, such as tokens. An array of bytes would do both byte by byte.

/// Whether both have the same bytes.
public func areEqual(_ left: Span<UInt8>, _ right: Span<UInt8>) -> Bool {
    guard left.count == right.count else { return false }
    let blocks = left.count / 16
    for block in 0..<blocks where sixteen(of: left, at: block * 16) != sixteen(of: right, at: block * 16) { return false }
    for index in blocks * 16..<left.count where left[index] != right[index] { return false }
    return true
}

/// A hash with this process's secret seed.
public func seededHash(_ bytes: Span<UInt8>) -> Int {
    var hasher = Hasher()
    unsafe bytes.withUnsafeBytes { unsafe hasher.combine(bytes: $0) }
    return hasher.finalize()
}

@inline(__always)
private func sixteen(of bytes: Span<UInt8>, at offset: Int) -> UInt128 {
    unsafe bytes.withUnsafeBytes { unsafe $0.loadUnaligned(fromByteOffset: offset, as: UInt128.self) }
}
