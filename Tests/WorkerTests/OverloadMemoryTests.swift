// The decisions of a worker that is short of memory. The budget is 1,000 bytes.

import PikoBase
import PikoReactor
import Testing

@testable import PikoWorker

@Suite struct OverloadMemoryTests {
    private let holder = IPAddress(high: 0, low: 1)
    private let newcomer = IPAddress(high: 0, low: 2)

    /// The endpoint's first letter is its owner.
    private func transfer(_ endpoint: String, _ bytes: Int, isStalled: Bool = false) -> MemoryCensus.Transfer {
        let queueClass = QueueClass.endpoint(String(endpoint.prefix(1)))
        return MemoryCensus.Transfer(queueClass: queueClass, endpoint: endpoint, visitor: holder, bytes: bytes, isStalled: isStalled)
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
        let rows: [(used: Int, reserved: Int, surplus: Int, places: Int?, isShortage: Bool)] = [
            (0, 250, 0, nil, false),
            (0, 260, 0, 2, false),
            (250, 5_000, 0, 2, false),
            (400, 124, 124, .max, false),
            (400, 125, 0, 2, false),
            (600, 51, 0, 2, false),
            (400, 0, 125, 2, true),
            (710, 0, 0, 2, true),
            (260, 540, 0, 2, false),
            (260, 550, 0, 0, true),
        ]
        for row in rows {
            let outlook = MemoryOutlook(level: MemoryLevel(budget: 1_000, own: row.used), reserved: row.reserved, surplus: row.surplus)
            #expect(outlook.places(expectsSmall: true) == row.places, "\(row)")
            #expect(outlook.isShortage == row.isShortage, "\(row)")
        }
    }

    @Test func heldRequestsCloseTheGateBeforeAnyResponseArrives() {
        let rows: [(held: Int, reserved: Int, places: Int)] = [(250, 5_000, 2), (251, 801, 0), (700, 800, 2)]
        for row in rows {
            let outlook = MemoryOutlook(level: MemoryLevel(budget: 1_000), reserved: row.reserved, held: row.held)
            #expect(outlook.places(expectsSmall: false) == row.places, "\(row)")
            #expect(outlook.isShortage == (row.places == 0), "\(row)")
        }
    }

    @Test func anEndpointThatBuffersLittleWaitsOnlyForReservations() {
        let rows: [(used: Int, reserved: Int, places: Int?)] = [(400, 124, nil), (400, 125, 2), (600, 51, 2), (790, 20, 0)]
        for row in rows {
            let outlook = MemoryOutlook(level: MemoryLevel(budget: 1_000, own: row.used), reserved: row.reserved, surplus: 300)
            #expect(outlook.places(expectsSmall: false, buffersLittle: true) == row.places, "\(row)")
        }
    }

    @Test func otherWorkersLimitABurstButNeverCloseTheGate() {
        let rows: [(others: Int, places: Int?)] = [(240, nil), (241, .max), (681, 2), (5_000, 2)]
        for row in rows {
            let outlook = MemoryOutlook(level: MemoryLevel(budget: 1_000, workers: 2, others: row.others), reserved: 10)
            #expect(outlook.places(expectsSmall: true) == row.places)
        }
    }

    @Test func aShutdownStartsOnlyWhatFits() {
        let level = MemoryLevel(budget: 1_000, workers: 2, own: 400)
        for (reserved, byOthers, hasRoom) in [(300, 0, true), (301, 0, false), (200, 101, false), (50, 5_000, false)] {
            #expect(MemoryOutlook(level: level, reserved: reserved, reservedByOthers: byOthers).hasRoom == hasRoom)
        }
    }

    @Test func smallResponsesAreExpectedUntilALargeOneComes() {
        func times(_ count: Int, _ sizes: [Int]) -> [Int] { (0..<count).flatMap { _ in sizes } }

        let rows: [(sizes: [Int], expectsSmall: Bool, isLight: Bool)] = [
            ([], false, false),
            ([100, 40_000], true, false),
            (times(99, [100]), true, false),
            (times(100, [100]), true, true),
            (times(20, times(9, [100]) + [40_000]), true, true),
            (times(200, [100, 40_000]), true, false),
            (times(5_000, [100]) + times(13, [100_000]), true, false),
            (times(5_000, [100]) + [131_072], false, false),
            ([.max, 100], true, false),
        ]
        for (index, row) in rows.enumerated() {
            var history = ResponseHistory()
            for size in row.sizes { history.note(bytes: size) }
            #expect(history.expectsSmall == row.expectsSmall && history.isLight == row.isLight, "row \(index)")
        }
    }

    @Test func aSlowAPILeavesTheGateSooner() {
        let rows: [(bytes: Int, milliseconds: Int, needed: Int)] = [(100, 999, 100), (40_000, 1_000, 34), (100, 60_000, 34)]
        for row in rows {
            var history = ResponseHistory()
            for count in 1...row.needed {
                history.note(bytes: row.bytes, serviceTime: .milliseconds(row.milliseconds))
                #expect(history.isLight == (count == row.needed), "\(row)")
            }
        }
    }

    @Test func modestEndpointsKeepGrowingLongest() {
        let rows: [(used: Int, held: Int, growth: MemoryLevel.Growth)] = [
            (250, 0, .everybody), (251, 0, .modestEndpoints), (700, 0, .modestEndpoints), (701, 0, .nobody), (400, 301, .nobody),
        ]
        for row in rows { #expect(MemoryLevel(budget: 1_000, own: row.used).growth(withHeldRequests: row.held) == row.growth) }
        for (bytes, endpoints, isModest) in [(124, 0, true), (125, 1, false), (24, 5, true), (25, 5, false)] {
            #expect(MemoryLevel(budget: 1_000).isModest(bytes, among: endpoints) == isModest)
        }
    }

    @Test func theLowestLimitOfTheGroupCounts() {
        let rows: [(high: String, max: String, limit: UInt64?)] = [("max", "max", nil), ("5", "max", 5), ("5", "9", 5), ("9", "5", 5)]
        for row in rows {
            let files = ["/proc/self/cgroup": "0::/a\n", "/sys/fs/cgroup/a/memory.high": row.high, "/sys/fs/cgroup/memory.max": row.max]
            #expect(MemoryLimit.ofGroup { files[$0] } == row.limit)
        }
    }

    @Test func onlyPressureOnTCPCounts() {
        let heading = "protocol  size sockets  memory press maxhdr  slab\n"
        let rows = [
            (heading + "TCP       2304      1   15196   yes    192   yes\n", true),
            (heading + "SCTP 1 1 1 yes 0 yes\nTCP 2304 1 196 no 192 yes\n", false),
            (heading + "TCP\n", false),
            ("", false),
        ]
        for (text, expected) in rows { #expect(TCPPressure.isUnderPressure(protocols: text) == expected) }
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
            let growth = MemoryLevel(budget: 1_000, own: used).growth(withHeldRequests: held)
            #expect(growth == (isShort ? .modestEndpoints : .everybody))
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
