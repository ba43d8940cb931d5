// Long test data that can be checked at any position. This module is optimised in debug builds too, so that tests needn't loop over bytes.

/// An endless sequence of bytes.
public struct BytePattern: Sendable {
    private let seed: Int

    public init(seed: Int) { self.seed = seed }

    public func bytes(at position: Int, count: Int) -> [UInt8] { (position..<position + count).map(byte) }

    /// Whether the bytes are those from the position on.
    public func matches(_ bytes: Span<UInt8>, at position: Int) -> Bool { bytes.indices.allSatisfy { bytes[$0] == byte(position + $0) } }

    private func byte(_ position: Int) -> UInt8 { UInt8(truncatingIfNeeded: ((position &+ seed &* 1_000_003) &* 0x9E37_79B1) >> 13) }
}

/// Overwrites received bytes, which a delegate may do.
public func scribble(over bytes: inout MutableSpan<UInt8>) { bytes.update(repeating: 0) }
