// After a reload or upgrade, an old listener has no session that takes calls. Its successor makes the calls of its `LeftoverWatch`.

/// Links old listeners with the listeners that have replaced them.
package protocol ListenerHandover: AnyObject {
    /// Whether the agent is shutting down, so that streams have nothing to wait for.
    var isShuttingDown: Bool { get }
    /// Has the serving listener with that ID make the call.
    func pass(call: [UInt8], to listener: UInt64)
    /// Tells the old listeners that the cluster has given up a node.
    func announce(goneNode: UInt64)
}
