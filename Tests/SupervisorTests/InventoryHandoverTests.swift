// A device's facts are those of its process that still runs, in whichever order the reports of a handover arrive.

import PikoJSON
import Testing

@testable import PikoSupervisor

@Suite struct InventoryHandoverTests {
    @Test(arguments: [[0, 1], [1, 0], [0, 1, 0], [1, 0, 1]], [0, 1])
    func theRemainingProcessHasTheLastWord(reporters: [Int], leaving: Int) {
        func place(_ process: Int) -> TunnelPlace { TunnelPlace(worker: UInt32(process), tunnel: 1) }
        var page = InventoryPage()
        for process in reporters {
            let report = JSONValue(fields: [
                "name": .string("pump"), "enrolled": .bool(true), "instance": .string("\(process)"), "update": .string("of \(process)"),
            ])
            _ = page.note("pump", report, at: place(process), endpoint: "pump", now: 1)
        }
        page.leave("pump", at: place(leaving), now: 2)
        let facts = page.entries["pump"]?.facts ?? []
        #expect(JSONValue(document: facts)?["update"] == .string("of \(1 - leaving)"))
        #expect(page.bytes == facts.count)
    }
}
