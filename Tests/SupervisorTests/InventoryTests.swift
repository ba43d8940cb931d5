// The inventory's bound and its stored form.

import PikoBase
import PikoTelemetry
import Testing

@testable import PikoSupervisor

@Suite struct InventoryTests {
    private let place = TunnelPlace(worker: 1, tunnel: 1)

    private func visit(_ page: inout InventoryPage, _ name: String, isEnrolled: Bool, at now: UInt64) -> Int {
        let dropped = page.note(name, JSONValue(fields: ["enrolled": .bool(isEnrolled)]), at: place, endpoint: "e", now: now)
        page.leave(name, at: place, now: now)
        return dropped
    }

    @Test func aFullPageDropsTheOldestButNoDeviceForAnotherAgent() {
        var page = InventoryPage()
        for number in 0..<InventoryPage.entriesMax { _ = visit(&page, "d\(number)", isEnrolled: true, at: UInt64(number)) }
        #expect(visit(&page, "a@b", isEnrolled: false, at: 10_000) == 1 && page.entries["a@b"] == nil)
        #expect(visit(&page, "new", isEnrolled: true, at: 10_000) == 128)
        #expect(page.entries["d127"] == nil && page.entries["d128"] != nil && page.entries["new"] != nil)
    }

    @Test func theStoredFormStaysAndDamageCostsOneLine() {
        var page = InventoryPage()
        _ = visit(&page, "pump", isEnrolled: true, at: 7)
        let text = "piko devices 1\n1221793685308089101\tpump\tdevice\t7\t{\"enrolled\":true,\"endpoints\":[\"e\"]}\n"
        #expect(page.stored(now: 9) == Array(text.utf8) && InventoryPages.page(of: "acme/pump") == 11)
        var damaged = 0
        let read = InventoryPage(stored: Array((text + text.dropLast(5).replacing("pump", with: "cut")).utf8), damaged: &damaged)
        #expect(damaged == 1 && read.stored(now: 9) == Array(text.utf8))
    }
}
