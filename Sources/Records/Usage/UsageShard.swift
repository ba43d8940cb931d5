// What some runs of supervisors have counted for each tenant. See docs/dev/usage.md.

/// One tenant's totals. A sum stops at the largest number.
public struct UsageRow: Equatable, Sendable {
    /// The order is part of the format.
    public enum Column: Int, CaseIterable, Sendable {
        case requests, errors, refused, connections, bytesIn, bytesOut, tunnelMilliseconds, noAgent

        /// The columns of a stored row. The format has no room for others, so `noAgent` travels apart.
        static let stored = allCases.filter { $0 != .noAgent }
    }

    private var values = SIMD8<UInt64>.zero

    public init() {}

    public subscript(column: Column) -> UInt64 {
        get { values[column.rawValue] }
        set { values[column.rawValue] = newValue }
    }

    var weight: UInt64 { values.wrappedSum() &- self[.noAgent] }

    func adding(_ other: Self) -> Self { combined(with: other) { $0 + min($1, .max - $0) } }
    func maximum(_ other: Self) -> Self { combined(with: other) { max($0, $1) } }
    func growth(since earlier: Self) -> Self { combined(with: earlier) { $0 - min($0, $1) } }

    private func combined(with other: Self, _ combine: (UInt64, UInt64) -> UInt64) -> Self {
        var result = self
        for index in values.indices { result.values[index] = combine(values[index], other.values[index]) }
        return result
    }
}

/// Totals by tenant.
public typealias UsageRows = [String: UsageRow]

/// Each number is at most what its runs have really counted together.
public struct UsageShard: Equatable, Sendable {
    /// Tells which of two copies may have something new.
    struct Version: Equatable, Sendable {
        var runs: Int
        var weight: UInt64
        var noAgent: UInt64 = 0

        func covers(_ other: Version) -> Bool { other.runs <= runs && other.weight <= weight && other.noAgent <= noAgent }
    }

    /// Its lowest run.
    public let name: UInt64
    let runs: Set<UInt64>
    /// By the tenant's ID.
    let rows: UsageRows
    let version: Version

    init(runs: Set<UInt64>, rows: UsageRows) {
        name = runs.min() ?? 0
        self.runs = runs
        self.rows = rows
        let noAgent: UInt64 = rows.values.reduce(0) { $0 &+ $1[.noAgent] }
        version = Version(runs: runs.count, weight: rows.values.reduce(0) { $0 &+ $1.weight }, noAgent: noAgent)
    }

    func joined(with other: Self, _ combine: (UsageRow, UsageRow) -> UsageRow) -> Self {
        Self(runs: runs.union(other.runs), rows: rows.merging(other.rows, uniquingKeysWith: combine))
    }
}
