// How often a request may have reached a service already. A request that crashes its handler must not run on every replica, so all hops
// share one count. It travels as a connection option, which a hop that doesn't know it doesn't pass on.

/// Reads and writes that count.
public enum RunCount {
    /// A request runs at most this often.
    public static let max: Int = 3

    /// The count that the previous hop states.
    public static func stated(_ request: borrowing Head, _ bytes: Span<UInt8>) -> Int {
        guard request.contains(.connection) else { return 0 }
        if Direct.names(request, bytes, .connection, "piko-runs-2") { return 2 }
        return Direct.names(request, bytes, .connection, "piko-runs-1") ? 1 : 0
    }

    /// The field line for the next hop.
    public static func field(_ runs: Int) -> [UInt8] { Array("Connection: piko-runs-\(Swift.min(runs, max - 1))\r\n".utf8) }

    /// The count after the next hop has returned a request that its service dropped. That hop leaves exactly one more run.
    public static func afterDrop(_ runs: Int) -> Int { Swift.max(runs + 1, max - 1) }
}
