// Any device can give itself any label, so the operator must be able to select each owner's devices.

import PikoConfig
import PikoDocuments
import PikoJSON
import Testing

@testable import PikoCLI

@Suite struct FleetSelectionTests {
    @Test(arguments: [("", false, ["pump", "acme/pump"]), ("acme", false, ["acme/pump"]), ("", true, ["pump"])])
    func selectsByOwner(tenant: String, isWithoutTenant: Bool, keys: [String]) {
        var config = FleetToolConfig()
        (config.tenant, config.isWithoutTenant) = (tenant, isWithoutTenant)
        let facts = [
            JSONValue(fields: ["name": .string("pump")]), JSONValue(fields: ["name": .string("pump"), "tenant": .string("acme")]),
        ]
        #expect(facts.map { DeviceView($0, node: "a") }.filter { $0.matches(config, now: 0) }.map(\.key) == keys)
    }

    @Test func refusesTwoOwners() {
        var config = FleetToolConfig()
        (config.tenant, config.isWithoutTenant) = ("acme", true)
        #expect(throws: ConfigError.self) { try config.validate() }
    }
}
