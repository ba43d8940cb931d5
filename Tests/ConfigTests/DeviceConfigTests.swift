// What a server may send to a device, and which addresses the device allows.

import PikoBase
import Testing

@testable import PikoConfig
@testable import PikoCLI

@Suite struct DeviceConfigTests {
    @Test(arguments: [
        "", "listeners: [{", "connect: {url: 'http://a'}", "control: {allow_addrs: ['0.0.0.0/0:1-65535']}",
        "listeners: [{endpoint_id: other, addr: 80}]", "listeners: [{endpoint_id: 'x-{device}', addr: 80}]",
        "listeners: [{endpoint_id: '{device}-a', addr: 'unix:/run/a.sock'}]", "listeners: [{endpoint_id: '{device}-a', addr: '${PORT}'}]",
        "listeners: [{endpoint_id: '{device}-a', addr: 80, tls: {root_cas: /etc/a}}]",
        "listeners: [{endpoint_id: '{device}-a', addr: 80, access_log: {show_secrets: true}}]",
        "listeners: [{endpoint_id: '{device}-a', addr: 80, inspect: {enabled: true}}]",
        "listeners: [{endpoint_id: '{device}-a', addr: 80, health: {interval: 10ms}}]",
        "listeners: [{endpoint_id: '{device}-a', addr: 80}, {endpoint_id: '{device}-a', addr: 81}]",
    ])
    func refusesFromTheServer(text: String) {
        #expect(throws: ConfigError.self) { try PushedListeners(text: text, name: "file") }
    }

    @Test func takesListenersFromTheServer() throws {
        let text = "listeners: [{endpoint_id: '{device}-a', addr: 80, health: {path: /up}}]"
        #expect(try PushedListeners(text: text, name: "file").listeners.map(\.health.path) == ["/up"])
        #expect(try PushedListeners(text: "listeners: []", name: "file").listeners.isEmpty)
    }

    @Test(arguments: [
        ("127.0.0.1", 3_000, true), ("127.0.0.1", 3_100, false), ("127.0.0.2", 3_000, false), ("10.0.0.9", 80, true),
        ("10.0.0.9", 3_000, false), ("::1", 22, true), ("::1", 3_000, false), ("0.0.0.0", 3_000, false),
    ])
    func allows(address: String, port: Int, isAllowed: Bool) throws {
        let allowed = AllowedAddresses(["127.0.0.1:3000-3099", "10.0.0.0/24:80", "[::1]:22"])
        #expect(allowed.contains(try #require(IPAddress(text: address)), port: UInt16(port)) == isAllowed)
    }

    @Test(arguments: ["localhost:80", "127.0.0.1", "127.0.0.1:", "127.0.0.1:9-1", "127.0.0.1:0", "::1:80", "127.0.0.1:1-2-3"])
    func isNoAllowedAddress(text: String) { #expect(AllowedAddresses.problem(text) != nil) }

    @Test func sizesSteps() {
        #expect(["5%", "100%", "3", "99", "0", "101%"].map { FleetToolConfig.size(ofStep: $0, total: 10) } == [1, 10, 3, 10, nil, nil])
    }
}
