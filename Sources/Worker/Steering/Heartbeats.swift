// Each worker notes in its counter slab when it last answered the supervisor's ping. So siblings see that it is frozen, without asking it.

import PikoBase
import PikoMemory
import PikoTelemetry

/// The heartbeats of this node's workers.
struct Heartbeats {
    private let own: CounterSlab
    private let workers: [CounterSlab]

    private static let slot = RelayCounter.heartbeat.rawValue
    /// The supervisor pings every two seconds.
    private static let ageMax = Duration.seconds(3)

    init(_ region: CounterRegion, own: CounterSlab, now: Instant) {
        self.own = own
        // The first slab is the supervisor's.
        workers = (1..<region.slabCount).map(region.slab)
        beat(now: now)
    }

    /// The counters of the node's other workers, of all generations.
    var siblings: [Counters] { workers.filter { $0.owner != nil && $0.owner != own.owner }.map(Counters.init(slab:)) }

    func beat(now: Instant) { own.set(Self.slot, now.nanoseconds) }

    func isRunning(_ worker: UInt32, now: Instant) -> Bool {
        guard let last = workers.first(where: { $0.owner == UInt64(worker) })?.value(Self.slot) else { return false }
        return now.nanoseconds - min(last, now.nanoseconds) <= Self.ageMax.clampedNanoseconds
    }
}
