// One record, and how two copies of it merge. The merge is commutative, associative and idempotent, so any order gives the same result.

/// Who writes.
public struct RecordAuthor: Sendable {
    public var node: String
    /// Random for each process, so that a node with a wiped or restored disk never repeats a stamp.
    public var run: UInt64

    public init(node: String, run: UInt64) {
        self.node = node
        self.run = run
    }
}

/// Orders all writes in the same way at every node.
public struct RecordStamp: Comparable, Sendable {
    /// A Lamport clock: higher than that of every write that the author had seen.
    public let clock: UInt64
    public let node: String
    let run: UInt64

    public static func < (left: Self, right: Self) -> Bool { (left.clock, left.node, left.run) < (right.clock, right.node, right.run) }
}

/// What the cluster knows about one key.
public struct Record: Equatable, Sendable {
    struct Write: Comparable, Sendable {
        var stamp: RecordStamp
        /// Nil deletes.
        var value: [UInt8]?
        /// Zero: never.
        var expires: UInt64 = 0

        /// Only a faulty node gives two writes one stamp. They get an order too, so that nodes still agree.
        static func < (left: Self, right: Self) -> Bool {
            if left.stamp != right.stamp { return left.stamp < right.stamp }
            if left.expires != right.expires { return left.expires < right.expires }
            guard let first = left.value, let second = right.value else { return right.value != nil }
            return first.lexicographicallyPrecedes(second)
        }
    }

    /// A run's last restrictive write. It holds until a write that has seen it lifts it.
    struct Restriction: Comparable, Sendable {
        var write: Write
        var isLifted = false

        var lifted: Self { Self(write: Write(stamp: write.stamp), isLifted: true) }

        static func < (left: Self, right: Self) -> Bool {
            left.write.stamp == right.write.stamp && left.isLifted != right.isLifted ? right.isLifted : left.write < right.write
        }
    }

    public let key: RecordKey
    /// The latest write, or the first tombstone.
    var latest: Write
    public internal(set) var isEnded = false
    /// Latest first.
    var restrictions: [Restriction] = []

    private var winner: Write { restrictions.first { !$0.isLifted }?.write ?? latest }

    /// Nil if the record is deleted or ended.
    public var value: [UInt8]? { isEnded ? nil : winner.value }
    /// The note of the tombstone, if there is one.
    public var tombstone: [UInt8]? { isEnded ? latest.value ?? [] : nil }
    /// The stamp of the write in effect.
    public var stamp: RecordStamp { winner.stamp }
    /// The restrictive writes that no write has seen yet. The first is in effect.
    public var restrictiveValues: [[UInt8]?] { restrictions.filter { !$0.isLifted }.map(\.write.value) }
    /// When nodes forget the record, in seconds since 1970. No wall clock can remove a tombstone or a restriction.
    public var expires: UInt64? { isEnded || !restrictions.isEmpty || latest.expires == 0 ? nil : latest.expires }

    /// Whether the record takes something away, so that it may use the reserved room.
    var isRestrictive: Bool { value == nil || restrictions.contains { !$0.isLifted } }

    /// What the record counts towards limits. It exceeds the encoded size.
    var weight: Int {
        func weight(_ write: Write) -> Int { 64 + write.stamp.node.utf8.count + (write.value?.count ?? 0) }
        return restrictions.reduce(192 + key.name.utf8.count + weight(latest)) { $0 + weight($1.write) }
    }

    /// Identifies the record with its contents, at every node.
    var hash: UInt64 {
        var writer = RecordWriter()
        writer.record(self)
        return writer.hash
    }

    func merged(with other: Record) -> Record {
        if isEnded != other.isEnded { return isEnded ? self : other }
        if isEnded { return other.latest < latest ? other : self }
        return Record(key: key, latest: max(latest, other.latest), restrictions: Self.latest(of: restrictions + other.restrictions))
    }

    static func latest(of restrictions: [Restriction]) -> [Restriction] {
        guard restrictions.count > 1 else { return restrictions }
        var runs: Set<UInt64> = []
        let distinct = restrictions.sorted(by: >).filter { runs.insert($0.write.stamp.run).inserted }
        return Array(distinct.prefix(RecordLimits.restrictionsMax))
    }
}
