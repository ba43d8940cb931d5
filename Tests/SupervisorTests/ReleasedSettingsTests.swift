// What a reload tells the workers of a released build.

import PikoConfig
import PikoControl
import Testing

@testable import PikoSupervisor

@Suite struct ReleasedSettingsTests {
    @Test func onlyKnownKeysThatWereChanged() {
        var config = ServerConfig()
        config.proxy.reconnectWait = .seconds(9)
        config.proxy.visitors.errorPage = "Sorry"
        #expect(
            ReleasedSettings.server(GenerationSetup(config).settings) == [PikoControl.Setting(key: "proxy.reconnect_wait", value: "9s")])
    }

    @Test func aTenantLosesItsRoutes() throws {
        let tenant = try TenantConfig(flattened: [("id", "acme"), ("routes", "a.test=web"), ("suspended", "true")])
        let expected = [PikoControl.Setting(key: "id", value: "acme"), PikoControl.Setting(key: "suspended", value: "true")]
        #expect(tenant.message(protocolVersion: 7, skipsUnknownKeys: false) == .tenant(id: "acme", settings: expected))
    }
}
