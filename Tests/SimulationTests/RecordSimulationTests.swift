// A sample of the histories in `RecordScenario`. `script/check records` runs 10,000, and PIKO_REPLAY replays one.

import PikoClusterSimulator
import PikoTestKit
import Testing

@Suite struct RecordSimulationTests {
    @Test(arguments: [Rounds.of(25), Rounds.of(100)]) func aWriteCallsEachOtherNodeOnce(nodes: Int) {
        #expect(RecordScenario(seed: 1).callsOfOneWrite(nodes: nodes) == nodes - 1)
    }

    @Test func historiesOfRecords() {
        for seed in SimulationTests.seed.map({ $0...$0 }) ?? 1...UInt64(Rounds.of(60)) {
            if let failure = RecordScenario(seed: seed).run() { Issue.record("\(failure)") }
        }
    }
}
