// The bytes of usage shards, in the file and between nodes: see docs/dev/usage.md.

/// Asks a node for shards.
public struct UsageRequest: Equatable, Sendable {
    var first: UInt64
    /// Empty for all tenants.
    var owner: String
    var known: [UInt64: UsageShard.Version]

    public var bytes: [UInt8] {
        var writer = RecordWriter()
        writer.number(first)
        writer.text(owner)
        writer.count(known.count)
        for (name, version) in known {
            writer.number(name)
            writer.count(version.runs)
            writer.number(version.weight)
        }
        // A stored shard may end here.
        for (name, version) in known where version.noAgent > 0 {
            writer.number(name)
            writer.number(version.noAgent)
        }
        return writer.bytes
    }

    public static func read(_ bytes: [UInt8]) -> Self? {
        RecordReader.read(bytes) { reader in
            var request = Self(first: try reader.number(), owner: try reader.text(max: RecordLimits.nameBytesMax), known: [:])
            for _ in 0..<(try reader.count(max: .max)) {
                let name = try reader.number()
                request.known[name] = UsageShard.Version(runs: try reader.count(max: .max), weight: try reader.number())
            }
            while reader.offset < bytes.count {
                let name = try reader.number()
                let noAgent = try reader.number()
                request.known[name]?.noAgent = noAgent
            }
            return request
        }
    }
}

/// The answer.
public struct UsagePage: Equatable, Sendable {
    /// The answering node's current run.
    public var run: UInt64
    /// Where the next page begins; 0 after the last one.
    public var next: UInt64 = 0
    public var shards: [UsageShard] = []

    public var bytes: [UInt8] {
        var writer = RecordWriter()
        writer.number(run)
        writer.number(next)
        writer.shards(shards)
        let extra = ExtraRows(of: shards)
        if !extra.rows.isEmpty { writer.rows(extra.rows) }
        return writer.bytes
    }

    public static func read(_ bytes: [UInt8]) -> Self? {
        RecordReader.read(bytes) { reader in
            var page = Self(run: try reader.number(), next: try reader.number(), shards: try reader.shards())
            guard reader.offset < bytes.count else { return page }
            let extra = ExtraRows(among: try reader.rows())
            page.shards = page.shards.map { extra.completing($0) }
            return page
        }
    }
}

extension UsageAccount {
    private static let header = Array("piko usage 1\n".utf8)

    public var bytes: [UInt8] {
        var writer = RecordWriter(bytes: Self.header)
        writer.number(run)
        writer.rows(own)
        var extra = ExtraRows(of: Array(ledger.shards.values))
        extra.add(own, as: "own")
        extra.add(entered, as: "entered")
        // The extra rows stand in this list under names that no tenant can have.
        writer.rows(entered.merging(extra.rows) { first, _ in first })
        writer.shards(Array(ledger.shards.values))
        writer.number(writer.hash)
        return writer.bytes
    }

    /// Nil if the file is damaged. A wrong number would spread to all nodes and stay, so the whole file has a hash.
    public static func read(_ bytes: [UInt8]) -> Self? {
        guard bytes.starts(with: header) else { return nil }
        return RecordReader.read(bytes, at: header.count) { reader in
            var account = Self(run: try reader.number())
            let own = try reader.rows()
            let entered = try reader.rows()
            let extra = ExtraRows(among: entered)
            account.own = extra.completing(own, as: "own")
            account.entered = extra.completing(entered.filter { extra.rows[$0.key] == nil }, as: "entered")
            for shard in try reader.shards() { account.ledger.merge(extra.completing(shard)) }
            guard try reader.number() == RecordWriter(bytes: bytes.dropLast(8)).hash else { throw MalformedRecords.invalid }
            return account
        }
    }
}

/// Carries each row's `noAgent` as the first number of another row, which is called `!LIST NAME`.
private struct ExtraRows {
    private(set) var rows: UsageRows = [:]

    init(among all: UsageRows) { rows = all.filter { $0.key.hasPrefix("!") } }

    init(of shards: [UsageShard]) { for shard in shards { add(shard.rows, as: "\(shard.name)") } }

    mutating func add(_ whole: UsageRows, as list: String) {
        for (name, row) in whole where row[.noAgent] > 0 { rows["!\(list) \(name)", default: UsageRow()][.requests] = row[.noAgent] }
    }

    func completing(_ stored: UsageRows, as list: String) -> UsageRows {
        if rows.isEmpty { return stored }
        var whole = stored
        for name in stored.keys { whole[name]?[.noAgent] = rows["!\(list) \(name)"]?[.requests] ?? 0 }
        return whole
    }

    func completing(_ shard: UsageShard) -> UsageShard { UsageShard(runs: shard.runs, rows: completing(shard.rows, as: "\(shard.name)")) }
}

extension RecordWriter {
    fileprivate mutating func rows(_ rows: UsageRows) {
        count(rows.count)
        for (owner, row) in rows {
            text(owner)
            for column in UsageRow.Column.stored { number(row[column]) }
        }
    }

    fileprivate mutating func shards(_ shards: [UsageShard]) {
        count(shards.count)
        for shard in shards {
            numbers(shard.runs.sorted())
            rows(shard.rows)
        }
    }
}

extension RecordReader {
    fileprivate static func read<Value>(_ bytes: [UInt8], at offset: Int = 0, _ body: (inout RecordReader) throws -> Value) -> Value? {
        var reader = RecordReader(bytes, at: offset)
        return try? body(&reader)
    }

    fileprivate mutating func rows() throws(MalformedRecords) -> UsageRows {
        var rows: UsageRows = [:]
        for _ in 0..<(try count(max: .max)) {
            let owner = try text(max: RecordLimits.nameBytesMax)
            var row = UsageRow()
            for column in UsageRow.Column.stored { row[column] = try number() }
            rows[owner] = row
        }
        return rows
    }

    fileprivate mutating func shards() throws(MalformedRecords) -> [UsageShard] {
        var shards: [UsageShard] = []
        for _ in 0..<(try count(max: .max)) {
            let runs = Set(try numbers())
            guard !runs.isEmpty else { throw .invalid }
            shards.append(UsageShard(runs: runs, rows: try rows()))
        }
        return shards
    }
}
