// Decides when a port leaves new connections in the kernel's queue, because the workers can't even sort them as fast as they come. Pure.

import PikoBase

/// The pace of one listening socket.
struct AcceptPace {
    /// A worker is behind if it has not looked at this many of its new connections.
    static let backlogMax = 128
    /// How often a paused port accepts as many connections as the workers have room for.
    static let interval = Duration.milliseconds(5)
    /// The workers are asked after this many connections within a second. So a quiet port is never paused for a busy one.
    private static let batch = 32

    /// The kernel's queue holds what the port accepts in about this time. In a longer one, every client would leave before its turn.
    private static let queueTime = Duration.milliseconds(500)
    private static let queueLengths = 128...4_096

    private var paced = (count: 0, since: Instant.never)
    private var count = 0
    private var since = Instant(nanoseconds: 0)

    /// How many more connections the workers can take. Frozen workers are not in `backlogs`, so they pause nothing.
    static func room(backlogs: [Int]) -> Int {
        guard !backlogs.isEmpty else { return backlogMax }
        return backlogs.reduce(0) { $0 + max(0, backlogMax - $1) }
    }

    /// Counts what a paused port has accepted. Now and then, it returns a new length for the kernel's queue.
    mutating func queueLength(after accepted: Int, at now: Instant) -> Int? {
        paced = (paced.count + accepted, min(paced.since, now))
        guard now - paced.since >= Self.queueTime else { return nil }
        defer { paced = (0, now) }
        return min(max(paced.count, Self.queueLengths.lowerBound), Self.queueLengths.upperBound)
    }

    /// Counts an accepted connection, and returns whether the port must pause.
    mutating func mustPause(at now: Instant, isBehind: () -> Bool) -> Bool {
        if count == 0 { since = now }
        count += 1
        guard count == Self.batch else { return false }
        count = 0
        return now - since < .seconds(1) && isBehind()
    }
}
