// Which agent gets a request, as a table of what is known of each; and that equal agents get equal shares, slow ones no more than theirs.
import PikoMemory
import PikoTestKit
import Testing

@testable import PikoWorker

private let now: UInt64 = 1_000

private func choose(_ loads: [AgentLoad], affinities: [UInt64] = [], turns: inout UInt64) -> Int? {
    var choice = AgentChoice(now: now)
    for load in loads { choice.weigh(load) }
    for (index, load) in loads.enumerated() { choice.consider(index, load, affinity: affinities.isEmpty ? 0 : affinities[index]) }
    turns = choice.turns
    return choice.best
}

@Suite struct AgentChoiceTests {
    struct Row: Sendable, CustomTestStringConvertible {
        var name: String
        var loads: [AgentLoad]
        var affinities: [UInt64] = []
        var wanted: Int?
        var testDescription: String { name }
    }

    static let rows: [Row] = [
        Row(name: "nobody", loads: [], wanted: nil),
        Row(name: "the only one", loads: [AgentLoad(running: 900)], wanted: 0),
        Row(name: "the fewest running", loads: [AgentLoad(running: 9), AgentLoad(running: 2, turns: 5), AgentLoad(running: 7)], wanted: 1),
        Row(
            name: "among equals, who had the fewest turns", loads: [AgentLoad(turns: 3), AgentLoad(turns: 1), AgentLoad(turns: 2)],
            wanted: 1),
        Row(
            name: "within an equal share, who had the fewest turns",
            loads: [AgentLoad(running: 2, turns: 2), AgentLoad(running: 3, turns: 1), AgentLoad(running: 4)],
            wanted: 1),
        Row(
            name: "not more than an equal share", loads: [AgentLoad(running: 8, turns: 2), AgentLoad(running: 10, turns: 1)],
            wanted: 0),
        Row(name: "two more are not", loads: [AgentLoad(running: 2, turns: 2), AgentLoad(running: 4, turns: 1)], wanted: 0),
        Row(
            name: "the same of many", loads: [AgentLoad(running: 40, turns: 2), AgentLoad(running: 51, turns: 1), AgentLoad(running: 90)],
            wanted: 1),
        Row(name: "one that is paused has to wait", loads: [AgentLoad(pausedUntil: now + 1), AgentLoad(running: 500)], wanted: 1),
        Row(name: "a pause that is over", loads: [AgentLoad(pausedUntil: now), AgentLoad(turns: 1)], wanted: 0),
        Row(name: "all are paused", loads: [AgentLoad(pausedUntil: now + 9), AgentLoad(running: 5, pausedUntil: now + 3)], wanted: 1),
        Row(name: "the client's own", loads: [AgentLoad(), AgentLoad(running: 50), AgentLoad()], affinities: [4, 9, 7], wanted: 1),
        Row(
            name: "the client's own is paused", loads: [AgentLoad(), AgentLoad(pausedUntil: now + 1), AgentLoad(running: 8)],
            affinities: [4, 9, 7], wanted: 2),
    ]

    @Test(arguments: rows) func chooses(_ row: Row) {
        var turns: UInt64 = 0
        #expect(choose(row.loads, affinities: row.affinities, turns: &turns) == row.wanted)
    }

    /// A newcomer gets some requests more, and then its share.
    @Test func newcomersAreNotFlooded() {
        var loads = [AgentLoad(turns: 1_000), AgentLoad(turns: 1_001), AgentLoad()]
        var served = [0, 0, 0]
        for _ in 0..<100 {
            var turns: UInt64 = 0
            let agent = choose(loads, turns: &turns)!
            served[agent] += 1
            loads[agent].turns = turns
        }
        #expect(served[2] <= 100 / 3 + 16 && served[2] >= 100 / 3, "\(served)")
    }

    /// Sixteen requests at a time, each of which takes its agent a while: the first agent takes `slowness` times as long.
    @Test(arguments: [1, 100]) func sharesAreFair(_ slowness: Int) {
        var random = SeededGenerator(seed: 7)
        var loads = [AgentLoad](repeating: AgentLoad(), count: 3)
        var served = [0, 0, 0]
        var running: [(agent: Int, end: Int)] = []
        var most: UInt64 = 0
        for time in 1...30_000 {
            for (index, request) in running.enumerated().reversed() where request.end <= time {
                loads[request.agent].running -= 1
                served[request.agent] += 1
                running.remove(at: index)
            }
            while running.count < 16 {
                var turns: UInt64 = 0
                let agent = choose(loads, turns: &turns)!
                loads[agent].running += 1
                loads[agent].turns = turns
                running.append((agent, time + Int.random(in: 5...15, using: &random) * (agent == 0 ? slowness : 1)))
            }
            most = max(most, loads[0].running)
        }
        let total = served.reduce(0, +)
        if slowness == 1 {
            for count in served { #expect(abs(Double(count) / Double(total) - 1.0 / 3) < 0.02, "\(served)") }
        } else {
            #expect(most <= 6, "a third of 16")
            #expect(served[0] * 20 < served[1], "\(served)")
        }
    }
}
