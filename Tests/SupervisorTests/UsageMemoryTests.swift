// No tenant's totals give way to another tenant's.

import PikoMemory
import PikoTelemetry
import Testing

@testable import PikoSupervisor

@Suite struct UsageMemoryTests {
    private func usage(_ numbers: Range<Int>) -> [TenantUsage] {
        numbers.compactMap { TenantUsage(TrafficEntry(name: Array("t\($0)/".utf8), values: TrafficColumn.allCases.map { _ in 1 })) }
    }

    @Test func anIdleTenantKeepsItsSlotUntilItIsReleased() {
        let region = TrafficRegion(formatting: SharedRegion(privateBytes: TrafficRegion.byteCount(slots: 1)), at: 0, slots: 1)
        let old = Array("old".utf8)
        let new = Array("new".utf8)
        region.add(region.place(of: old.span, now: 1), .bytesIn, 7)
        _ = region.place(of: new.span, now: 1_000_000, evictsIdle: false)
        #expect(region.read().map { $0[.bytesIn] } == [7])
        region.release(old.span)
        _ = region.place(of: new.span, now: 1_000_000, evictsIdle: false)
        #expect(region.read().map(\.name) == [new])
    }

    @Test func removedTenantsFreeTheirSlotsAndKeepTheirTotals() throws {
        let memory = try UsageMemory()
        memory.add(usage(0..<5_200))
        let wasCrowded = memory.makeRoom(keeping: ["t0"])
        memory.add(usage(5_199..<8_300))
        #expect(wasCrowded && memory.retired.count == 5_199)
        let totals = memory.totals
        #expect(totals.count == 8_300)
        #expect(totals.filter { $0[.bytesIn] != 1 }.map(\.tenant) == ["t5199"])
    }
}
