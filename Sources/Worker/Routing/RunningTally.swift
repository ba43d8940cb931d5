// Counts the requests that this worker gives to each agent. All workers read an agent's cache line, so writes to it are costly.

import PikoMemory
import PikoReactor

/// Writes once per turn of the loop. By then, starts and ends have mostly cancelled. This worker sees its own changes at once.
final class RunningTally: AfterTurn {
    private struct Change {
        let place: AgentPlace
        var running = 0
        var turns: UInt64 = 0
        var sent = 0
    }

    /// One more agent makes the tally write early. That keeps the search short.
    private static let agentsMax = 8

    private let loop: Loop
    private let region: AgentRegion
    private let slab: Int
    #if !DEBUG
    @safe @exclusivity(unchecked)
    #endif
    private var changes: [Change] = []

    init(_ loop: Loop, _ region: AgentRegion, slab: Int) {
        self.loop = loop
        self.region = region
        self.slab = slab
    }

    func load(_ place: AgentPlace) -> AgentLoad? {
        guard var load = region.load(place) else { return nil }
        guard let change = changes.first(where: { $0.place == place }) else { return load }
        load.running = UInt64(clamping: Int(clamping: load.running) &+ change.running &+ change.sent)
        load.turns &+= change.turns
        return load
    }

    func add(_ count: Int, to place: AgentPlace) { changes[index(of: place)].running += count }

    /// The agent has had `turns` turns with this one. `isSent`: the request goes to the agent's worker.
    func chosen(_ place: AgentPlace, turns: UInt64, isSent: Bool) {
        guard let known = load(place)?.turns else { return }
        let index = index(of: place)
        // The request leaves at the start of the next turn, and must not overtake its mark.
        if isSent, loop.isAfterTurn { region.addSent(1, to: place) } else if isSent { changes[index].sent += 1 }
        // An agent that is far behind skips turns. If every worker added those, they would count many times.
        if turns > known &+ 1 {
            changes[index].turns = 0
            region.chosen(place, turns: turns)
        } else {
            changes[index].turns += 1
        }
    }

    override func run() {
        for change in changes {
            if change.running > 0 { region.begin(change.place, slab: slab, count: UInt64(change.running)) }
            if change.running < 0 { region.end(change.place, slab: slab, count: UInt64(-change.running)) }
            if change.turns > 0 { region.addTurns(change.turns, to: change.place) }
            if change.sent > 0 { region.addSent(UInt64(change.sent), to: change.place) }
        }
        changes.removeAll(keepingCapacity: true)
    }

    private func index(of place: AgentPlace) -> Int {
        if let index = changes.firstIndex(where: { $0.place == place }) { return index }
        if changes.count == Self.agentsMax { run() }
        changes.append(Change(place: place))
        loop.afterTurn(self)
        return changes.count - 1
    }
}
