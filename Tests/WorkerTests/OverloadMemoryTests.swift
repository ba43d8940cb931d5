// The decisions of a worker that is short of memory. The budget is 1,000 bytes.

import PikoBase
import Testing

@testable import PikoWorker

@Suite struct OverloadMemoryTests {
    private let holder = IPAddress(high: 0, low: 1)
    private let newcomer = IPAddress(high: 0, low: 2)

    /// The endpoint's first letter is its owner.
    private func transfer(_ endpoint: String, _ bytes: Int, isStalled: Bool = false) -> MemoryCensus.Transfer {
        let party = Party.endpoint(String(endpoint.prefix(1)))
        return MemoryCensus.Transfer(party: party, endpoint: endpoint, visitor: holder, bytes: bytes, isStalled: isStalled)
    }

    private func victims(_ transfers: MemoryCensus.Transfer...) -> [Int] {
        MemoryCensus(transfers).victims(at: MemoryLevel(budget: 1_000, own: transfers.reduce(0) { $0 + $1.bytes }))
    }

    @Test func aWorkerActsOnlyAboveItsShare() {
        let rows = [(900, 0, -100), (900, 200, 100), (200, 5_000, -50), (300, 5_000, 50)]
        for (own, others, excess) in rows {
            #expect(MemoryLevel(budget: 1_000, workers: 4, own: own, others: others).excess(over: .cut) == excess)
        }
    }

    @Test func downloadsStopOnlyIfMemoryIsReallyShort() {
        let rows: [(used: Int, expected: Int, places: Int?)] = [(0, 250, nil), (0, 260, 2), (250, 5_000, 2), (260, 800, 2), (260, 810, 0)]
        for row in rows {
            let expected = MemoryLevel(budget: 1_000, own: row.expected)
            #expect(MemoryLevel(budget: 1_000, own: row.used).places(expecting: expected) == row.places)
        }
    }

    @Test func heldRequestsHaveAShareAndMayUseWhatIsFree() {
        let rows = [(0, 700, true), (0, 701, false), (500, 200, true), (500, 201, false), (900, 124, true), (900, 125, false)]
        for (used, held, hasRoom) in rows {
            #expect(MemoryLevel(budget: 1_000, workers: 2, own: used).hasRoom(besideHeldRequests: held) == hasRoom)
        }
    }

    @Test func heldRequestsCountTowardsAShortage() {
        let rows = [(0, 250, false), (0, 251, true), (200, 50, false), (200, 51, true), (251, 0, true)]
        for (used, held, isShort) in rows {
            #expect(MemoryLevel(budget: 1_000, own: used).isShort(withHeldRequests: held) == isShort)
        }
    }

    @Test func idleDataConnectionsGrowWithWorkersAndMemory() {
        let rows = [
            (0, 2, 8_192, 1_024), (0, 32, 8_192, 512), (0, 32, 512, 128), (0, 32, 16, 64), (2_048, 32, 8_192, 64), (1, 32, 8_192, 1),
        ]
        for (setting, workers, mebibytes, share) in rows {
            #expect(IdleDataLimit.share(of: setting, workers: workers, memoryBudget: mebibytes << 20) == share)
        }
    }

    @Test func nothingIsCutWhileThereIsRoom() {
        #expect(victims(transfer("a", 700, isStalled: true)) == [])
        #expect(victims(transfer("a", 1_000)) == [])
    }

    @Test func aNeighboursPausedTransferStays() {
        #expect(victims(transfer("a", 800), transfer("b", 100, isStalled: true)) == [])
        #expect(victims(transfer("a1", 800), transfer("a2", 100, isStalled: true)) == [])
        #expect(victims(transfer("a", 500), transfer("a", 490), transfer("b", 100, isStalled: true)) == [0])
    }

    @Test func stalledTransfersGoFirstAndOnlyAsManyAsNeeded() {
        #expect(victims(transfer("a", 600), transfer("a", 50, isStalled: true), transfer("a", 150, isStalled: true)) == [2])
        #expect(victims(transfer("a", 600), transfer("a", 500), transfer("a", 50, isStalled: true)) == [2, 0])
    }

    @Test func theOwnerCountsBeforeTheEndpoint() {
        #expect(victims(transfer("a1", 300), transfer("a2", 310), transfer("b", 500)) == [1])
    }

    @Test func visitorsWhoHoldNothingAreRefusedLast() {
        let census = MemoryCensus([transfer("a", 700), transfer("b", 50)])
        let rows = [(750, [false, false, false]), (850, [true, false, false]), (950, [true, true, false]), (1_150, [true, true, true])]
        for (own, expected) in rows {
            let level = MemoryLevel(budget: 1_000, own: own)
            let found = [(holder, "a"), (newcomer, "a"), (holder, "b")].map { census.refuses($0.0, at: $0.1, level) }
            #expect(found == expected, "\(own)")
        }
    }
}
