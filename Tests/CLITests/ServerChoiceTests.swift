// Which server a command asks, and which credential it sends there.

import PikoHelpers
import Testing

@testable import PikoCLI

@Suite struct ServerChoiceTests {
    private static let key = "piko_admin_k"

    private func choice(namesURL: Bool, _ environment: [String: String], socket: String?) throws -> String {
        let chosen = try ServerChoice.resolve(StatusConfig(), namesURL: namesURL, environment: environment) { socket }
        return chosen.controlSocket ?? "port \(chosen.token)"
    }

    @Test(arguments: [nil, "socket"]) func aNamedServerGetsTheKeyOrElseTheToken(socket: String?) throws {
        #expect(try choice(namesURL: true, ["PIKO_ADMIN_KEY": Self.key, "PIKO_TOKEN": "t"], socket: socket) == "port \(Self.key)")
        #expect(try choice(namesURL: true, ["PIKO_ADMIN_KEY": "", "PIKO_TOKEN": "t"], socket: socket) == "port t")
        #expect(try choice(namesURL: true, [:], socket: socket) == "port ")
    }

    @Test func theSocketComesFirstUnlessATokenIsSet() throws {
        #expect(try choice(namesURL: false, ["PIKO_ADMIN_KEY": Self.key], socket: "socket") == "socket")
        #expect(try choice(namesURL: false, ["PIKO_TOKEN": "t"], socket: "socket") == "port t")
    }

    @Test func theDefaultPortGetsNoAdminKey() throws {
        #expect(try choice(namesURL: false, ["PIKO_ADMIN_KEY": Self.key], socket: nil) == "port ")
        #expect(throws: CommandFailure.self) { try choice(namesURL: false, ["PIKO_TOKEN": Self.key], socket: nil) }
    }

    @Test(arguments: ["PIKO_ADMIN_KEY", "PIKO_TOKEN"]) func aCredentialIsOneLine(variable: String) {
        #expect(throws: CommandFailure.self) { try choice(namesURL: true, [variable: "a\r\nb"], socket: nil) }
    }
}
