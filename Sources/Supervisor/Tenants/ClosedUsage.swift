// The totals of tenants whose names have gone to others. They can still be billed. Pure.

import PikoTelemetry

/// This node's own, for a server without shards.
struct ClosedUsage {
    /// By the ID that a shard would use.
    private var rows: [String: TenantUsage] = [:]

    /// Later tenants share one row.
    private static let rowsMax = 4_096
    private static let sharedID = "*/others"

    var totals: [TenantUsage] { rows.values.sorted { $0.tenant < $1.tenant } }

    /// The export's name for `NAME/OWNER`. No tenant's name has a slash.
    static func rowName(of id: String) -> String {
        let name = id.prefix { $0 != "/" }
        let owner = id.dropFirst(name.count + 1)
        return "\(name)/closed-\(owner.isEmpty ? "file" : owner)"
    }

    /// `owner`: nil if the stored totals name none.
    mutating func close(_ usage: TenantUsage, owner: String?) {
        var row = usage
        row.tenant = rows.count < Self.rowsMax ? "\(usage.tenant)/\(owner ?? "unknown")" : Self.sharedID
        rows[row.tenant] = rows[row.tenant]?.adding(row) ?? row
    }

    mutating func merge(stored: [TenantUsage]) {
        for row in stored where rows[row.tenant] == nil { rows[row.tenant] = row }
    }
}
