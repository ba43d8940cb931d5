// All records of a node, with the hashes by which nodes compare them. No write does work in proportion to the map's size.

/// A map that merges with other maps in any order.
public struct RecordMap: Sendable {
    private struct Entry {
        let record: Record
        let hash: UInt64
    }

    public var limits = RecordLimits()
    /// The highest clock of any write that the map has seen.
    public private(set) var clock: UInt64 = 0
    /// Equal for maps with the same records, and zero for an empty one.
    public private(set) var digest: UInt64 = 0
    /// How many records have a value.
    public private(set) var count = 0
    /// The size that counts towards `limits`.
    public private(set) var bytes = 0
    /// The digest of each bucket. A record's hash chooses its bucket.
    private(set) var bucketDigests = [UInt64](repeating: 0, count: RecordMap.bucketCount)
    private var buckets = [[UInt64: RecordKey]](repeating: [:], count: RecordMap.bucketCount)
    private var kinds: [RecordKind: [RecordKey: Entry]] = [:]
    private var counts: [RecordKind: Int] = [:]
    private var expiries: [RecordKey: UInt64] = [:]
    private var nextExpiry = UInt64.max

    static let bucketCount = 256

    public init() {}

    // MARK: Reading

    public var isEmpty: Bool { bytes == 0 }

    /// Also returns deleted and ended records.
    public subscript(key: RecordKey) -> Record? { kinds[key.kind]?[key]?.record }

    public func value(_ key: RecordKey) -> [UInt8]? { self[key]?.value }

    /// The records that have a value or a tombstone, in no order.
    public func records(of kind: RecordKind) -> [Record] {
        kinds[kind]?.values.compactMap { $0.record.isEnded || $0.record.value != nil ? $0.record : nil } ?? []
    }

    /// How many records of the kind have a value.
    public func count(of kind: RecordKind) -> Int { counts[kind] ?? 0 }

    /// Whether the map has this record, or a later state of it.
    public func includes(_ record: Record) -> Bool {
        guard let own = self[record.key] else { return false }
        return own.merged(with: record) == own
    }

    /// Every record, also the deleted ones.
    public var all: [Record] { kinds.values.flatMap { $0.values.map(\.record) } }

    func record(withHash hash: UInt64) -> Record? { buckets[Self.bucket(hash)][hash].flatMap { self[$0] } }

    /// The hashes of the records in the buckets that differ from another map's.
    func hashes(differingFrom digests: [UInt64]) -> [UInt64] {
        var hashes: [UInt64] = []
        for bucket in 0..<Self.bucketCount where digests[bucket] != bucketDigests[bucket] { hashes += buckets[bucket].keys.sorted() }
        return hashes
    }

    private static func bucket(_ hash: UInt64) -> Int { Int(hash % UInt64(bucketCount)) }

    // MARK: Writing

    /// Makes all the changes or none.
    public mutating func apply(_ changes: [RecordChange], as author: RecordAuthor) throws(RecordRefusal) {
        insert(try prepare(changes, as: author))
    }

    /// The records that the changes would leave.
    func prepare(_ changes: [RecordChange], as author: RecordAuthor) throws(RecordRefusal) -> [Record] {
        guard author.node.utf8.count <= RecordLimits.nodeBytesMax else { throw .invalid("the node's ID is too long") }
        var made: [RecordKey: Record] = [:]
        for (index, change) in changes.enumerated() {
            let stamp = RecordStamp(clock: min(clock + 1 + UInt64(index), RecordLimits.clockMax), node: author.node, run: author.run)
            made[change.key] = try change.applied(to: made[change.key] ?? self[change.key], stamp: stamp)
        }
        let records = changes.compactMap { made.removeValue(forKey: $0.key) }
        var (size, growth, added) = (0, 0, 0)
        for record in records {
            let old = self[record.key]
            size += record.weight
            growth += record.weight - (old?.weight ?? 0)
            added += (record.value == nil ? 0 : 1) - (old?.value == nil ? 0 : 1)
        }
        guard size <= RecordLimits.batchBytesMax else { throw .invalid("the change exceeds \(RecordLimits.batchBytesMax) bytes") }
        let usesReserve = records.contains(where: \.isEnded) || records.allSatisfy(\.isRestrictive)
        if growth > 0, bytes + growth > (usesReserve ? limits.reserveBytesMax : limits.bytesMax) { throw .full }
        if added > 0, !usesReserve, count + added > limits.recordsMax { throw .full }
        return records
    }

    /// Merges records, whatever the limits say.
    public mutating func insert(_ records: [Record]) {
        for record in records { put(self[record.key]?.merged(with: record) ?? record) }
    }

    /// Merges another node's records. Returns the records that changed, and how many found no room.
    mutating func merge(_ records: [Record], now: UInt64) -> (changed: [Record], refused: Int) {
        var (changed, refused) = ([Record](), 0)
        for record in records {
            witness(record.latest.stamp.clock)
            let old = self[record.key]
            let new = old?.merged(with: record) ?? record
            if new == old || (old == nil && new.expires ?? .max <= now) { continue }
            let growth = new.weight - (old?.weight ?? 0)
            if growth > 0, bytes + growth > (new.isRestrictive ? limits.reserveBytesMax : limits.mergedBytesMax) {
                refused += 1
            } else {
                put(new)
                changed.append(new)
            }
        }
        return (changed, refused)
    }

    /// Makes later writes follow one with this clock, even after its record has expired.
    mutating func witness(_ other: UInt64) { clock = max(clock, other) }

    /// Forgets the records that have expired, and returns their keys.
    mutating func expire(now: UInt64) -> [RecordKey] {
        guard nextExpiry <= now else { return [] }
        let keys = expiries.filter { $0.value <= now }.keys.sorted()
        for key in keys { remove(key) }
        nextExpiry = expiries.values.min() ?? .max
        return keys
    }

    private mutating func put(_ record: Record) {
        remove(record.key)
        witness(record.latest.stamp.clock)
        let entry = Entry(record: record, hash: record.hash)
        kinds[record.key.kind, default: [:]][record.key] = entry
        index(entry, isPresent: true)
    }

    private mutating func remove(_ key: RecordKey) {
        if let entry = kinds[key.kind]?.removeValue(forKey: key) { index(entry, isPresent: false) }
    }

    private mutating func index(_ entry: Entry, isPresent: Bool) {
        let (record, bucket, sign) = (entry.record, Self.bucket(entry.hash), isPresent ? 1 : -1)
        digest ^= entry.hash
        bucketDigests[bucket] ^= entry.hash
        buckets[bucket][entry.hash] = isPresent ? record.key : nil
        bytes += sign * record.weight
        if record.value != nil {
            count += sign
            counts[record.key.kind, default: 0] += sign
        }
        guard let expires = record.expires else { return }
        expiries[record.key] = isPresent ? expires : nil
        nextExpiry = min(nextExpiry, expires)
    }
}
