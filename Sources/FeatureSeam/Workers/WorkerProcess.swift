// One worker process, as the supervisor and its features know it.

package import PikoBase
package import PikoControl
package import PikoReactor
package import PikoTelemetry

/// A living worker.
package final class WorkerProcess {
    /// The worker's number, never used again.
    package let worker: UInt32
    /// The configuration and program that it runs with.
    package var generation: UInt32
    /// Its place among the workers of its generation.
    package let place: Int
    /// Its counter slab.
    package let slab: Int
    package let child: ChildProcess
    package let link: WorkerLink
    package let counters: Counters
    /// The version of its program.
    package var version = BuildInfo.version
    /// Connections handed to it.
    package var passed: UInt64 = 0
    /// Whether it is READY, and so has siblings and hears what changes; until its end.
    package var isLinked = false
    /// Whether it has sockets to the other workers.
    package var isJoined = false
    /// Whether it said that nothing is left, when nothing was done about that any more.
    package var hasDrained = false
    /// Whether it gets new connections: it is of the current generation, and READY.
    package var isServing = false
    /// Its last answer to a ping, and what was asked last.
    package var ponged: UInt64 = 0
    package var pinged: UInt64 = 0
    /// When the oldest unanswered ping was sent.
    package var askedAt = Instant(nanoseconds: 0)
    /// Whether it has left a ping unanswered for a whole interval.
    package var isStalled: Bool { pinged &- ponged >= 2 }
    /// What the next heartbeat sends it again.
    package var missed: Set<MissedPart> = []
    /// The numbers of the certificates in its last bundle. The next bundle need not repeat them.
    package var knownCertificates: Set<UInt64> = []
    /// Kills it, when it is stuck.
    package var burial: CallbackTimer?
    /// Connections of this turn, by port.
    package var batches = [ConnectionBatch](repeating: ConnectionBatch(), count: ListenerKind.allCases.count)

    package init(
        worker: UInt32, generation: UInt32, place: Int, slab: Int, child: ChildProcess, link: WorkerLink, counters: Counters
    ) {
        self.worker = worker
        self.generation = generation
        self.place = place
        self.slab = slab
        self.child = child
        self.link = link
        self.counters = counters
    }

    /// A worker that is still starting ends, and is replaced. Any other keeps its connections, and gets the part again.
    package func noteMissed(_ part: MissedPart) {
        if part == .credentials { knownCertificates = [] }
        if isLinked { missed.insert(part) } else { link.fail("did not get \(part)") }
    }

    /// A gauge of its own.
    package func gauge(_ gauge: Counter) -> UInt64 { counters.value(gauge) }
}

/// Connections of one port on their way to one worker.
package struct ConnectionBatch {
    package var descriptors: [Int32] = []
    package var peers: [PeerAddress] = []

    package init() {}
}
