// Fetches what another node has and this one lacks. The records merge together at the end, so that no grant applies before its tombstone.

/// The steps of one pull.
struct RecordPull {
    enum Step {
        case ask(RecordMessage)
        case finished
        case failed(String)
    }

    private(set) var records: [Record] = []
    private(set) var clock: UInt64 = 0
    private var wanted: ArraySlice<UInt64> = []
    private var bytes = 0
    private var comparisons = 0
    /// Whether a wanted record has changed at the other node since the last comparison.
    private var isStale = false

    /// A record that changes all the time must not hold back the others.
    private static let comparisonsMax = 4

    /// The answer to `fetch`.
    static func page(_ hashes: [UInt64], of map: RecordMap) -> RecordMessage {
        var (records, bytes, covered) = ([Record](), 0, 0)
        for hash in hashes.prefix(RecordMessage.fetchMax) where bytes < map.limits.bytesMax / 128 {
            covered += 1
            guard let record = map.record(withHash: hash) else { continue }
            records.append(record)
            bytes += record.weight
        }
        return .records(records, covered: covered)
    }

    mutating func next(after answer: RecordMessage, map: RecordMap) -> Step {
        switch answer {
        case .hashes(let hashes, let clock) where wanted.isEmpty:
            // Keep only what the other node still has. If it has lost its disk, the rest may be half of a batch.
            let current = Set(records.isEmpty ? [] : hashes)
            var fetched: Set<UInt64> = []
            records = records.filter { record in
                let hash = record.hash
                return current.contains(hash) && fetched.insert(hash).inserted
            }
            wanted = hashes.filter { !fetched.contains($0) && map.record(withHash: $0) == nil }[...]
            (self.clock, isStale) = (clock, false)
            comparisons += 1
        case .records(let page, let covered) where covered > 0 && covered <= wanted.count:
            wanted = wanted.dropFirst(covered)
            records += page
            bytes = page.reduce(bytes) { $0 + $1.weight }
            if bytes > map.limits.reserveBytesMax + RecordLimits.batchBytesMax { return .failed("it sends more records than fit") }
            if page.count < covered { isStale = true }
        default: return .failed(answer.failure)
        }
        if !wanted.isEmpty { return .ask(.fetch(Array(wanted.prefix(RecordMessage.fetchMax)))) }
        return isStale && comparisons < Self.comparisonsMax ? .ask(.compare(map.bucketDigests)) : .finished
    }
}
