// Turns the growth of a node's own totals into the shard of its current run.

/// One run's counting, and the ledger that it counts into. This is what a node stores.
public struct UsageAccount: Equatable, Sendable {
    public internal(set) var run: UInt64
    public var ledger = UsageLedger()
    /// What this run has counted, by the tenant's ID.
    var own: UsageRows = [:]
    /// The part of the node's totals that is in some shard, by the tenant's name.
    var entered: UsageRows = [:]

    public init(run: UInt64) { self.run = run }

    /// Enters what the node's totals have gained. `owner` gives the ID for a name. Returns whether they have gained anything.
    @discardableResult
    public mutating func count(_ totals: UsageRows, owner: (String) -> String) -> Bool {
        leaveFoldedRun()
        var hasGrown = false
        for (name, row) in totals {
            let growth = row.growth(since: entered[name] ?? UsageRow())
            guard growth != UsageRow() else { continue }
            let id = owner(name)
            own[id] = growth.adding(own[id] ?? UsageRow())
            hasGrown = true
        }
        entered = totals
        if hasGrown { ledger.merge(UsageShard(runs: [run], rows: own)) }
        return hasGrown
    }

    /// Others took this run for ended while it was cut off. Their sum would hide its growth.
    private mutating func leaveFoldedRun() {
        while ledger.isFolded(run) {
            run &+= 1
            own = [:]
        }
    }

    /// The node's totals have gained these rows from a file, and not from new traffic.
    public mutating func skip(_ rows: UsageRows) { entered.merge(rows) { $0.adding($1) } }

    /// The node's totals of that name begin at zero again.
    public mutating func reset(_ name: String) { entered[name] = nil }

    /// Takes the shards of another account.
    public mutating func merge(_ other: UsageAccount) { for shard in other.ledger.shards.values { ledger.merge(shard) } }

    /// Begins after a stored account. What the node's totals have gained since it was saved belongs to its run.
    public mutating func follow(_ stored: UsageAccount, totals: UsageRows, owner: (String) -> String) {
        var last = stored
        last.count(totals, owner: owner)
        merge(last)
        entered = totals
        leaveFoldedRun()
        if last.run == run { own = last.own }
    }

    /// For comparisons: it stays the same while the tenants' tunnels are idle.
    public var withoutTunnelTime: UsageAccount {
        func cleared(_ row: UsageRow) -> UsageRow {
            var row = row
            row[.tunnelMilliseconds] = 0
            return row
        }
        var account = UsageAccount(run: run)
        account.entered = entered.mapValues(cleared)
        for shard in ledger.shards.values { account.ledger.merge(UsageShard(runs: shard.runs, rows: shard.rows.mapValues(cleared))) }
        return account
    }

    public func answer(_ request: UsageRequest) -> UsagePage { ledger.page(for: request, run: run) }
}
