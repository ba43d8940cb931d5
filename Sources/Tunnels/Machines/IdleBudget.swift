// Bounds the idle data connections of all listeners of an agent, so that they don't grow with endpoints times workers.

/// Shared by the pools of one event loop.
final class IdleBudget {
    /// Busy listeners stop at half of the budget. The rest is for those that the session serves badly.
    private static let busyMax = 512
    private static let heavyMax = 1_024

    /// Connections that are idle or being opened.
    var count = 0
    /// How many more connections, idle or busy, the device's memory allows.
    var connectionsLeft = Int.max

    /// How many more a listener may open. `own`: its part of `count`.
    func room(for level: DataDemand.Level, own: Int) -> Int {
        switch level {
        case .none: 0
        // Each may hold an eighth of what is still free, and half of what the memory allows, so the first ones can't take it all.
        case .busy: max(0, min((Self.busyMax - count + 7) / 8, connectionsLeft) - own)
        case .heavy: max(own == 0 ? 1 : 0, Self.heavyMax - count)
        }
    }
}
