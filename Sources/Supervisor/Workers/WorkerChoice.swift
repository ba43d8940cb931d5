// Which worker gets the next connection: one of those with the fewest open ones, each in turn.
//
// A worker's load is what it says it has open, and what was passed to it that it has not received yet. The first comes from
// shared memory, which a worker that went wild could fill with anything: then it gets more or fewer connections than the
// others, and nothing worse.

import PikoBase
import PikoControl

/// The connections of a worker, as far as the choice needs them.
struct WorkerLoad: Equatable {
    /// Connections handed to it by the supervisor in its life.
    var passed: UInt64
    /// Connections that it received from the supervisor, by its own count.
    var received: UInt64
    /// Connections that it has open, by its own count; those moved to it by siblings are among them.
    var open: UInt64

    /// Connections that it has to serve.
    var connections: UInt64 {
        let waiting = passed >= received ? passed - received : 0
        let open = min(open, UInt64(UInt32.max))
        return open + min(waiting, UInt64(UInt32.max))
    }
}

/// How many connections a worker is given. One that ran out of descriptors could not even take the next message, so it is not
/// given more than it has room for, and what it opens by itself has its share. The admin port has a share of its own: a
/// full node still says how it is.
struct WorkerRoom: Equatable {
    /// Connections of clients and agents.
    let connectionsMax: UInt64
    /// The same with those to the admin port.
    let connectionsMaxWithAdmin: UInt64
    let budget: DescriptorBudget

    /// For processes that may have so many descriptors.
    init(descriptors: Int) {
        budget = DescriptorBudget(limit: descriptors)
        connectionsMax = UInt64(budget.connectionsMax)
        connectionsMaxWithAdmin = UInt64(budget.firstReserved)
    }

    func hasRoom(_ connections: UInt64, for listener: ListenerKind) -> Bool {
        connections < (listener.carriesTraffic ? connectionsMax : connectionsMaxWithAdmin)
    }
}

/// Chooses among workers. It compares the one whose turn it is with the least loaded one that it has seen, so its cost does not grow with
/// their number.
struct WorkerChoice {
    private var turn = 0
    private var lightest = 0

    /// After passing over this many workers, the least loaded one is taken.
    private static let passesMax = 4

    /// How much more than the least loaded one a worker may have and still get its turn: clients that come one after the other
    /// reach all workers, and so all agents, and not always the one that has a connection less.
    private static func slack(_ least: UInt64) -> UInt64 { 3 + least / 16 }

    /// The index of the worker to take; nil when there is none. `load` is nil for a worker that takes no connection.
    mutating func next(count: Int, load: (Int) -> UInt64?) -> Int? {
        var least = (lightest < count ? load(lightest) : nil) ?? .max
        var passes = 0
        for _ in 0..<count {
            turn = (turn + 1) % count
            guard let connections = load(turn) else { continue }
            if connections < least { (lightest, least) = (turn, connections) }
            if connections - least <= Self.slack(least) { return turn }
            passes += 1
            if passes == Self.passesMax { break }
        }
        return least == .max ? nil : lightest
    }
}

/// How many connections of one turn go to the same worker, in one message. Long batches are for a steady stream of connections: a burst
/// of a few, which may stay for long, is spread evenly.
struct BatchSize {
    private var second: UInt64 = 0
    private var count = 0
    private var countBefore = 0

    /// Counts a connection, and returns the size.
    mutating func next(at now: Instant) -> Int {
        let current = now.nanoseconds / 1_000_000_000
        if current != second { (second, count, countBefore) = (current, 0, current == second + 1 ? count : 0) }
        count += 1
        return min(1 + max(count, countBefore) / 128, 32)
    }
}
