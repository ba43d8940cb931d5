// How often a request may have reached a service already. A request that crashes its handler must not run on every replica, so all hops
// share one count. It travels as a connection option, which a hop that doesn't know it doesn't pass on.

/// Reads and writes that count.
public enum RunCount {
    /// A request runs at most this often.
    public static let max: Int = 3

    /// The count that another hop states.
    public static func stated(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Int {
        guard head.hasNamedOptions else { return 0 }
        if Direct.names(head, bytes, .connection, "piko-runs-2") { return 2 }
        return Direct.names(head, bytes, .connection, "piko-runs-1") ? 1 : 0
    }

    /// The field line that states a count of at least 1.
    public static func field(_ runs: Int) -> [UInt8] { Array("Connection: piko-runs-\(runs > 1 ? 2 : 1)\r\n".utf8) }

    /// The count after the next hop has returned a request that its service dropped. An agent that states none tries twice.
    public static func afterDrop(_ runs: Int, _ response: borrowing Head, _ bytes: Span<UInt8>) -> Int {
        let count = stated(response, bytes)
        return Swift.max(runs + 1, count > 0 ? count : 2)
    }
}
