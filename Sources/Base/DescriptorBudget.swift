// How a process divides its file descriptors, so that the admin port still answers when clients have used up theirs.

/// The shares of one process's descriptor limit.
public struct DescriptorBudget: Equatable, Sendable {
    public let limit: Int

    public init(limit: Int) { self.limit = max(8, min(limit, 65_536)) }

    private var reserve: Int { min(limit / 4, max(64, limit / 16)) }

    /// The supervisor stops accepting for a worker that has this many connections.
    public var connectionsMax: Int { limit - reserve }

    /// Descriptors from this number on are kept for the admin port. The kernel always assigns the lowest free number, so a higher one
    /// means that all lower ones are in use.
    public var firstReserved: Int { limit - reserve / 2 }

    /// Each pipe takes two descriptors. Together they take at most half of the admin port's share.
    public var pipesMax: Int { max(1, min(64, reserve / 8)) }
}
