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

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("requests", &requests)
        fields.map("errors", &errors)
        fields.map("refused", &refused)
        fields.map("connections", &connections)
        fields.map("bytes_in", &bytesIn)
        fields.map("bytes_out", &bytesOut)
        fields.map("tunnel_seconds", &tunnelSeconds)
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
        fields.map("stopped_nodes", &stoppedNodes, "Nodes that have left.")
    }
}
