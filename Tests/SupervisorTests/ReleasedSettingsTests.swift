// What a reload tells the workers of a released build.

import PikoConfig
import PikoControl
import Testing

@testable import PikoSupervisor
@testable import PikoServerSettings

@Suite struct ReleasedSettingsTests {
    @Test func onlyKnownKeysThatWereChanged() {
        var config = ServerConfig()
        config.proxy.reconnectWait = ReconnectWait(.seconds(9))
        config.proxy.visitors.errorPage = "Sorry"
        #expect(
            ReleasedSettings.server(GenerationSetup(config).settings) == [PikoControl.Setting(key: "proxy.reconnect_wait", value: "9s")])
    }

    @Test(arguments: [
        (["proxy.bind_addr=:443", "upstream.bind_addr=:443"], 1), (["proxy.bind_addr=:443", "upstream.bind_addr=:444"], 2),
        (["proxy.tls.client_cas=ca"], 0), (["proxy.tls.cert=c", "proxy.tls.client_cas=ca"], 2),
    ])
    func noCombinationThatTheWorkerRefuses(lines: [String], kept: Int) {
        let settings = lines.map { $0.split(separator: "=") }.map { PikoControl.Setting(key: String($0[0]), value: String($0[1])) }
        #expect(ReleasedSettings.server(settings) == Array(settings.prefix(kept)))
    }

    @Test func aTenantLosesItsRoutes() throws {
        let tenant = try TenantConfig(flattened: [("id", "acme"), ("routes", "a.test=web"), ("suspended", "true")])
        let expected = [PikoControl.Setting(key: "id", value: "acme"), PikoControl.Setting(key: "suspended", value: "true")]
        #expect(tenant.message(protocolVersion: 7, skipsUnknownKeys: false) == .tenant(id: "acme", settings: expected))
    }
}
