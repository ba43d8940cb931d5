// Counts the requests that this worker runs at each agent. All workers read an agent's cache line, so writes to it are costly.

import PikoMemory
import PikoReactor

/// No choice depends on the load of an endpoint's only agent, so it is written once a turn. By then, starts and ends have mostly cancelled.
final class RunningTally: AfterTurn {
    private let loop: Loop
    private let region: AgentRegion
    private let slab: Int
    private var change = 0

    /// The only agent of the latest request's endpoint.
    var only: AgentPlace? {
        willSet { if newValue != only { run() } }
    }

    init(_ loop: Loop, _ region: AgentRegion, slab: Int) {
        self.loop = loop
        self.region = region
        self.slab = slab
    }

    func add(_ count: Int, to place: AgentPlace) {
        guard place == only else { return write(count, to: place) }
        change += count
        loop.afterTurn(self)
    }

    override func run() { if let only { write(exchange(&change, with: 0), to: only) } }

    private func write(_ count: Int, to place: AgentPlace) {
        if count > 0 { region.begin(place, slab: slab, count: UInt64(count)) }
        if count < 0 { region.end(place, slab: slab, count: UInt64(-count)) }
    }
}
