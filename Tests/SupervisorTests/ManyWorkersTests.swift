// The supervisor's work for a connection does not grow with the number of workers.

import PikoBase
import Testing

@testable import PikoSupervisor

@Suite struct ManyWorkersTests {
    @Test(arguments: [2, 64, 1_024]) func aNewWorkerCatchesUpWithFewReadings(count: Int) throws {
        var loads = [UInt64](repeating: 100, count: count)
        loads[count / 2] = 0
        var choice = WorkerChoice()
        for _ in 0..<(200 + 4 * count) {
            var readings = 0
            let chosen = choice.next(count: count) {
                readings += 1
                return loads[$0]
            }
            loads[try #require(chosen)] += 1
            #expect(readings <= 5)
        }
        #expect(try #require(loads.max()) - #require(loads.min()) <= 13)
    }

    @Test func batchesGrowOnlyInAStreamOfConnections() {
        var size = BatchSize()
        let sizes = (0..<5_000).map { _ in size.next(at: Instant(nanoseconds: 7_000_000_000)) }
        #expect(sizes[100] == 1 && sizes.last == 32)
        #expect(size.next(at: Instant(nanoseconds: 8_000_000_000)) == 32)
        #expect(size.next(at: Instant(nanoseconds: 10_000_000_000)) == 1)
    }
}
