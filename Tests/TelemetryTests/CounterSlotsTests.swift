// No two counters share a slot, released slots keep their numbers, and new slots fit into the memory of a running 0.3.0 node.

import Foundation
import PikoMemory
import Testing

@testable import PikoTelemetry

@Suite struct CounterSlotsTests {
    @Test func slotsDoNotOverlap() {
        for (slot, users) in Dictionary(grouping: CounterSlots.all, by: \.slot) {
            #expect(users.count == 1 && slot < Counters.layout.slotCount, "\(users)")
        }
    }

    @Test func releasedSlotsKeepTheirNumbers() throws {
        let file = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appendingPathComponent("../Golden/counter-slots.txt")
        let released = try String(contentsOf: file, encoding: .utf8).split(separator: "\n").map(String.init)
        #expect(released.count > 200)
        #expect(Set(released).subtracting(CounterSlots.all.map { "\($0.slot) \($0.name)" }) == [])
    }

    @Test func everySlotCountsInReleasedMemory() {
        let layout = CounterLayout(fixedSlots: 256, rows: 64, columns: 13)
        #expect(Counters.layout == layout && CounterRegion.byteCount(layout: layout, slabs: 3) == 40_960)
        let region = CounterRegion(formatting: SharedRegion(privateBytes: 40_960), layout: layout, slabs: 3)
        let (worker, expected) = (region.slab(1), Array(1...UInt64(618)))
        (region.slab(0).owner, worker.owner) = (0, 1)
        for (slot, value) in expected.enumerated() { worker.add(slot, value) }
        #expect(region.read().fixed == expected && region.read().rows.isEmpty && region.slab(2).owner == nil)
        region.fold(1, into: 0) { _ in false }
        worker.owner = 2
        #expect(region.read().fixed == expected)
    }
}
