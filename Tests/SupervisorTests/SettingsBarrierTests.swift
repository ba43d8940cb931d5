// Shared settings whose base has the barrier of version 0.11.0, which refuses every visitor.

import PikoConfig
import PikoJSON
import PikoNodeState
import PikoOwners
import PikoRecords
import Testing

@testable import PikoSupervisor

@Suite struct SettingsBarrierTests {
    private let path = "proxy.access.deny"
    private let override = JSONValue(strings: ["10.0.0.0/8"])

    /// The override has the form of version 0.4.0, which an operator's later change of the base beats.
    private func settings(baseDenies blocks: [String]) throws -> SettingsRecords {
        let base = try SettingsBundle(fields: [path: JSONValue(strings: blocks)])
        let key = RecordKey(.settingsField, "\(SettingsRecords.baseKey.name) \(path)")
        let written = JSONValue(fields: ["value": override, "replaced": JSONValue.array([])])
        let changes: [RecordChange] = [.set(SettingsRecords.baseKey, base.json.documentBytes), .set(key, written.documentBytes)]
        var map = RecordMap()
        try map.apply(changes, as: RecordAuthor(node: "a", run: 1))
        return try SettingsRecords(map) { () throws(ConfigError) -> SettingsBundle in base }
    }

    @Test func anOverrideBeatsTheBarrier() throws {
        let found = try settings(baseDenies: ["0.0.0.0/0", "::/0", "0.0.4.0/32"])
        #expect(found.hasBarrier)
        #expect(found.document.fields[path] == override)
    }

    @Test func anOperatorsOwnRefusalOfEverybodyStays() throws {
        let everybody = ["0.0.0.0/0", "::/0"]
        let found = try settings(baseDenies: everybody)
        #expect(!found.hasBarrier)
        #expect(found.document.fields[path] == JSONValue(strings: everybody))
    }
}
