// Which endpoints may hold more requests in a worker that is full of them.

import Testing

@testable import PikoWorker

@Suite struct HeldBytesTests {
    /// A single endpoint is modest below 1,200 bytes.
    private let level = MemoryLevel(budget: 9_600)

    @Test func bufferedAndHeldBytesCountAgainstAnEqualShare() {
        let rows: [(held: [String: Int], buffered: Int, endpoints: Int, isModest: Bool)] = [
            (["own": 599, "crowd": 9_000], 0, 1, true),
            (["own": 600, "crowd": 9_000], 0, 1, false),
            (["own": 300, "crowd": 9_000], 300, 1, false),
            (["own": 400, "crowd": 9_000, "third": 1], 0, 1, false),
            (["own": 400, "crowd": 9_000], 0, 3, false),
        ]
        for row in rows {
            var held = HeldBytes()
            for (endpoint, bytes) in row.held { held.add(bytes, for: endpoint) }
            #expect(held.isModest("own", buffering: row.buffered, among: row.endpoints, at: level) == row.isModest, "\(row)")
        }
    }

    @Test func anEndpointWithoutHeldRequestsTakesNoShare() {
        var held = HeldBytes()
        held.add(1_000, for: "own")
        held.add(500, for: "other")
        held.remove(500, for: "other")
        #expect(held.total == 1_000)
        #expect(held.isModest("own", buffering: 0, among: 1, at: level))
    }
}
