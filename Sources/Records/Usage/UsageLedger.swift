// A node's copy of all shards of usage.
//
// No run is in two shards, so their sum counts nothing twice. Shards that share a run merge by maximum, in any order and any number of times.

/// The shards, by name.
public struct UsageLedger: Equatable, Sendable {
    private(set) var shards: [UInt64: UsageShard] = [:]

    /// With more ended shards than this, they are folded into one.
    public static let endedMax = 8
    /// An answer ends with the shard that reaches this many rows.
    static let pageRows = 16_384

    public init() {}

    public var names: Set<UInt64> { Set(shards.keys) }

    public func total(of owner: String) -> UsageRow { shards.values.reduce(UsageRow()) { $0.adding($1.rows[owner] ?? UsageRow()) } }

    public var owners: Set<String> { shards.values.reduce(into: []) { $0.formUnion($1.rows.keys) } }

    func isFolded(_ run: UInt64) -> Bool { shards.values.contains { $0.runs.count > 1 && $0.runs.contains(run) } }

    public mutating func merge(_ shard: UsageShard) {
        var merged = shard
        for other in shards.values where !other.runs.isDisjoint(with: shard.runs) {
            merged = merged.joined(with: other) { $0.maximum($1) }
            shards[other.name] = nil
        }
        shards[merged.name] = merged
    }

    /// Adds up the named shards if they are many. Their runs must have ended, and this ledger must have their last totals.
    public mutating func fold(_ names: Set<UInt64>) {
        let ended = names.compactMap { shards[$0] }
        guard ended.count > Self.endedMax else { return }
        merge(ended.dropFirst().reduce(ended[0]) { $0.joined(with: $1) { $0.adding($1) } })
    }

    /// A copy with one tenant's rows. Never merge its shards into a whole ledger.
    public func only(_ owner: String) -> UsageLedger {
        var part = UsageLedger()
        part.shards = shards.mapValues { UsageShard(runs: $0.runs, rows: $0.rows[owner].map { [owner: $0] } ?? [:]) }
        return part
    }

    // MARK: Between nodes

    /// Asks for the shards from the name `first` on that are newer than this ledger's.
    public func request(from first: UInt64 = 0, owner: String = "") -> UsageRequest {
        UsageRequest(first: first, owner: owner, known: shards.mapValues(\.version))
    }

    func page(for request: UsageRequest, run: UInt64) -> UsagePage {
        let all = request.owner.isEmpty ? shards : only(request.owner).shards
        var page = UsagePage(run: run)
        var rows = 0
        for shard in all.values.sorted(by: { $0.name < $1.name }) where shard.name >= request.first {
            if request.known[shard.name]?.covers(shard.version) == true { continue }
            if rows >= Self.pageRows {
                page.next = shard.name
                break
            }
            page.shards.append(shard)
            rows += shard.rows.count
        }
        return page
    }
}
