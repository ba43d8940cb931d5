// A number of bytes that many users share, on any thread: what the receive windows of all sessions of a process may grow by, for example.

internal import Synchronization

/// Bytes that are there for whoever comes first.
public final class ByteBudget: Sendable {
    private let left: Atomic<Int>
    private let total: Int

    public init(bytes: Int) {
        left = Atomic(bytes)
        total = bytes
    }

    /// Whether less than half is left.
    public var isLow: Bool { remaining < total / 2 }

    /// False, and nothing taken, if less is left.
    public func take(_ bytes: Int) -> Bool {
        var known = left.load(ordering: .relaxed)
        while known >= bytes {
            let (isDone, found) = left.compareExchange(expected: known, desired: known - bytes, ordering: .relaxed)
            if isDone { return true }
            known = found
        }
        return false
    }

    /// Gives bytes back. A negative number takes them even if they are not there.
    public func giveBack(_ bytes: Int) { left.add(bytes, ordering: .relaxed) }

    /// What is left.
    public var remaining: Int { left.load(ordering: .relaxed) }
}
