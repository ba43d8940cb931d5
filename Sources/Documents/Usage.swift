// What a tenant has used.

/// The totals of one node, or of several.
package struct UsageFigures: Document, Equatable {
    package var requests: UInt64 = 0
    package var errors: UInt64 = 0
    package var refused: UInt64 = 0
    package var connections: UInt64 = 0
    package var bytesIn: UInt64 = 0
    package var bytesOut: UInt64 = 0
    package var tunnelSeconds: UInt64 = 0
    package var noAgent: UInt64 = 0

    package init() {}

    package mutating func add(_ other: UsageFigures) {
        for figure in [\Self.requests, \.errors, \.refused, \.connections, \.bytesIn, \.bytesOut, \.tunnelSeconds, \.noAgent] {
            self[keyPath: figure] &+= other[keyPath: figure]
        }
    }

    package mutating func map(_ fields: inout Fields) {
        fields.map("requests", &requests)
        fields.map("errors", &errors)
        fields.map("refused", &refused)
        fields.map("connections", &connections)
        fields.map("bytes_in", &bytesIn)
        fields.map("bytes_out", &bytesOut)
        fields.map("tunnel_seconds", &tunnelSeconds)
        fields.map("no_agent", &noAgent, "Requests and connections that found no agent.")
    }
}

/// A line in a list of all tenants.
package struct TenantFigures: Document {
    package var tenant = ""
    package var figures = UsageFigures()

    package init() {}

    package init(tenant: String, _ figures: UsageFigures) {
        self.tenant = tenant
        self.figures = figures
    }

    package mutating func map(_ fields: inout Fields) {
        fields.map("tenant", &tenant)
        figures.map(&fields)
    }

    /// One line for each tenant, sorted by name.
    package static func sum(_ lines: [TenantFigures]) -> [TenantFigures] {
        var totals: [String: UsageFigures] = [:]
        for line in lines { totals[line.tenant, default: UsageFigures()].add(line.figures) }
        return totals.sorted { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) }.map { TenantFigures(tenant: $0.key, $0.value) }
    }
}

/// All tenants' totals over all nodes.
package struct UsageList: Document {
    package var tenants: [TenantFigures] = []
    package var uncountedNodes: [String] = []

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("tenants", &tenants)
        fields.map("uncounted_nodes", &uncountedNodes, "Stopped nodes that never shared their totals.")
    }
}

package struct UsageDocument: Document {
    package var tenant = ""
    package var figures = UsageFigures()
    package var countedNodes: [String] = []
    package var stoppedNodes: [String] = []

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("tenant", &tenant)
        figures.map(&fields)
        fields.map("counted_nodes", &countedNodes)
        fields.map(
            "stopped_nodes", &stoppedNodes, "Nodes that have shut down. Their share counts if the cluster has a key.")
    }
}
