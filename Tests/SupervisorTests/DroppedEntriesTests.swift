// Which ports `apply` reports as removed.

import PikoServerSettings
import Testing

@testable import PikoSupervisor

@Suite struct DroppedEntriesTests {
    private static let rows: [(kept: [String], dropped: [String])] = [
        ([], ["port range :100-199"]), ([":50-250"], []), ([":100-149", ":150-199"], []),
        ([":101-149"], ["port :100", "port range :150-199"]), (["127.0.0.1:100-199"], ["port range :100-199"]),
    ]

    private func config(_ addresses: [String]) throws -> ServerConfig {
        var config = ServerConfig()
        for address in addresses {
            var port = TCPPortConfig()
            port.address = try PortRange(settingText: address)
            port.route = .agents
            config.proxy.ports.append(port)
        }
        return config
    }

    @Test func onlyTheMissingPartOfARangeIsNamed() throws {
        for row in Self.rows {
            let phrases = DroppedEntries.phrases(from: try config([":100-199"]), to: try config(row.kept))
            #expect(phrases == row.dropped.map { "\($0) (route: agents)" })
        }
    }
}
