// Bounds the idle data connections of a worker, whatever its agents ask for.
//
// A full worker refuses new connections, and agents then back off. Closing an old one for each new one would cost a handshake for nearly
// every request, because agents of earlier versions open a connection whenever they miss one. Only an endpoint's first connection may
// displace another, so that no endpoint can shut the others out.

import PikoBase

/// This worker's share of `upstream.direct.max_idle_per_node`.
struct IdleDataLimit {
    /// While the worker is full, connections that have been idle for this long make room.
    private static let shortIdleTime = Duration.seconds(30)
    private static let sweepInterval = Duration.seconds(1)
    private static let nodeDefaultMin = 2_048
    private static let workerDefault = 512
    /// An idle TLS connection takes up to 32 KiB, and all of them may take a quarter as much as the waiting transfers.
    private static let budgetBytesEach = 4 * 32_768

    private var nextSweep = Instant(nanoseconds: 0)

    /// How many one worker may keep. `setting`: the node's limit, or 0 for the default.
    static func share(of setting: Int, workers: Int, memoryBudget: Int) -> Int {
        let workers = max(1, workers)
        let automatic = max(nodeDefaultMin, min(workers * workerDefault, memoryBudget / budgetBytesEach))
        return max(1, (setting == 0 ? automatic : setting) / workers)
    }

    /// Whether one more connection fits beside those of `pools`; it may close another for that. `isFirst`: its endpoint has none at this
    /// worker. `isNeeded`: its agent says that the session serves the traffic badly.
    mutating func admits(beside pools: some Collection<DataPool>, share: Int, isFirst: Bool, isNeeded: Bool, now: Instant) -> Bool {
        func hasRoom() -> Bool { pools.reduce(0) { $0 + $1.idleCount } < share }
        if hasRoom() { return true }
        if now >= nextSweep {
            nextSweep = now + Self.sweepInterval
            for pool in pools { pool.closeIdle(for: Self.shortIdleTime) }
            if hasRoom() { return true }
        }
        guard isFirst, let largest = pools.max(by: { $0.idleCount < $1.idleCount }), isNeeded || largest.idleCount > 1 else { return false }
        largest.closeOneIdle()
        return true
    }
}
