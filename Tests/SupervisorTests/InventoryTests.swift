// The inventory's bound and its stored form.

import PikoBase
import PikoJSON
import PikoTelemetry
import Testing

@testable import PikoSupervisor

@Suite struct InventoryTests {
    private let place = TunnelPlace(worker: 1, tunnel: 1)

    private func visit(_ page: inout InventoryPage, _ name: String, jti: String?, at now: UInt64, stays: Bool = false) -> Int {
        let facts = JSONValue(fields: ["enrolled": .bool(jti != nil), "jti": jti.map { .string($0) }])
        let dropped = page.note(name, facts, at: place, endpoint: "e", now: now)
        if !stays { page.leave(name, at: place, now: now) }
        return dropped
    }

    @Test func aFullPageDropsTheOldestOfThoseThatFillIt() {
        var page = InventoryPage()
        _ = visit(&page, "rare", jti: "a", at: 0)
        for number in 1..<8_192 { _ = visit(&page, "d\(number)", jti: "b", at: UInt64(number)) }
        for number in 0..<2_048 { _ = visit(&page, "acme/a@\(number)", jti: nil, at: 9_000, stays: true) }
        #expect(visit(&page, "acme/a@more", jti: nil, at: 10_000) == 1 && page.entries["acme/a@more"] == nil)
        #expect(visit(&page, "beta/a@b", jti: nil, at: 10_000) == 128 && page.entries["beta/a@b"] != nil)
        #expect(visit(&page, "d1", jti: "b", at: 1) == 0 && visit(&page, "new", jti: "b", at: 10_000) == 128)
        #expect(["rare", "d128", "d129", "new"].map { page.entries[$0] != nil } == [true, false, true, true])
    }

    @Test func listsOpenEndpointsWhileOnlineAndTheLastOnesAfterwards() {
        var page = InventoryPage()
        func endpoints() -> [String]? {
            var text: [UInt8] = []
            page.appendReport(to: &text)
            return JSONValue(document: Array(text.dropLast()))?["endpoints"]?.allStrings
        }
        let other = TunnelPlace(worker: 2, tunnel: 1)
        _ = visit(&page, "pump", jti: "a", at: 1, stays: true)
        _ = page.note("pump", JSONValue(fields: ["enrolled": .bool(true)]), at: other, endpoint: "f", now: 2)
        #expect(endpoints() == ["e", "f"])
        page.leave("pump", at: other, now: 3)
        #expect(endpoints() == ["e"])
        page.leave("pump", at: place, now: 4)
        #expect(endpoints() == ["e", "f"])
    }

    @Test func theStoredFormStaysAndDamageCostsOneLine() {
        var page = InventoryPage()
        _ = visit(&page, "pump", jti: "a", at: 7)
        let text = "piko devices 1\n4214662200715745078\tpump\tdevice a\t7\t{\"enrolled\":true,\"jti\":\"a\",\"endpoints\":[\"e\"]}\n"
        let body = Array(text.dropFirst(15).utf8)
        #expect(page.stored(now: 9) == body && InventoryPages.page(of: "acme/pump") == 11)
        var read = InventoryPage()
        let damaged = read.merge(stored: Array((text + text.dropFirst(15).dropLast(5).replacing("pump", with: "cut")).utf8))
        #expect(damaged == 1 && read.stored(now: 9) == body)
        let lacking = read.merge(stored: [])
        #expect(lacking == 1 && read.stored(now: 9) == body)
    }
}
