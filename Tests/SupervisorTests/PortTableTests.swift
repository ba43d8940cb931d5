// Checks that the table of ports agrees with the wire values, the counters and the configuration keys.

import PikoBase
import PikoConfig
import PikoTelemetry
import Testing

@testable import PikoSupervisor
@testable import PikoServerSettings

@Suite struct PortTableTests {
    @Test func releasedPortsKeepTheirNumbers() {
        #expect([ListenerKind.proxy, .upstream, .admin].map(\.rawValue) == [1, 2, 3])
    }

    @Test func everyPortHasItsPlaceCountersAndAddress() throws {
        let config = ServerConfig()
        try #require(PortSettings.table(config).count == PortLabel.allCases.count)
        for (place, port) in PortSettings.table(config).enumerated() {
            #expect(port.kind.place == place)
            #expect("\(port.kind.label)" == "\(port.kind.name)")
            #expect(config.flattened.contains { $0 == (port.addressKey, port.address.settingText) })
        }
    }
}
