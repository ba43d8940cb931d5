// How the agent stands with its server, by endpoint: what tells whether a device out there can be reached.

/// The counters of one endpoint's connections to the server.
package final class ConnectionMetrics {
    package let endpoint: String
    /// Tunnels of the endpoint's listeners that stand: one for each listener, or `connect.redundancy`.
    package fileprivate(set) var connected = 0
    /// Sessions that were made, and attempts that failed.
    package private(set) var connects: UInt64 = 0
    package private(set) var failures: UInt64 = 0

    package init(endpoint: String) { self.endpoint = endpoint }

    /// An attempt to connect ended.
    package func tried(succeeded: Bool) {
        if succeeded { connects &+= 1 } else { failures &+= 1 }
    }
}

/// A listener's part in the gauge.
struct ConnectionGauge {
    var metrics: ConnectionMetrics?
    private var isCounted = false

    init() {}

    /// The listener is connected, or is not.
    mutating func set(_ isConnected: Bool) {
        guard let metrics, isConnected != isCounted else { return }
        isCounted = isConnected
        metrics.connected += isConnected ? 1 : -1
    }
}
