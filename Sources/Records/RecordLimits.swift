// The bounds of records, as docs/limits.md lists them.

/// The capacity of a map, and the fixed bounds of the formats.
public struct RecordLimits: Sendable {
    /// Records that have a value. Deleted and ended records count only towards the bytes.
    public var recordsMax = 100_000
    /// Ordinary writes stop here.
    public var bytesMax = 128 << 20

    public init() {}

    /// Both sides of a partition may have filled their maps, so other nodes' records get more room.
    var mergedBytesMax: Int { bytesMax / 2 * 3 }
    /// Only tombstones, restrictions and deletions use the rest.
    var reserveBytesMax: Int { bytesMax * 2 }

    public static let kindBytesMax = 32
    public static let nameBytesMax = 1_024
    public static let valueBytesMax = 1 << 20
    public static let restrictiveBytesMax = 64 << 10
    public static let noteBytesMax = 4 << 10
    public static let batchBytesMax = 8 << 20
    static let nodeBytesMax = 256
    /// A record remembers the restrictive writes of this many runs, the latest ones.
    static let restrictionsMax = 16
    static let clockMax: UInt64 = 1 << 62
}
