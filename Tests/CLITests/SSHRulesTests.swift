// The line that an invite writes, and the sshd settings that it insists on.

import Testing

@testable import PikoCLI

@Suite struct SSHRulesTests {
    private static let key = "ssh-ed25519 AAAA" + String(repeating: "b", count: 64)
    private static let confined = [
        "allowtcpforwarding remote", "allowstreamlocalforwarding no", "gatewayports no", "permittunnel no", "forcecommand none",
        "authorizedkeysfile /keys", "clientaliveinterval 15", "clientalivecountmax 3", "authorizedkeyscommand none",
        "trustedusercakeys none", "permitopen none", "disableforwarding no",
    ]

    @Test func theWidestListenerComesFirst() {
        let output = "port 22\nlistenaddress [::1]:1\nlistenaddress 10.0.0.1:2 rdomain blue\nlistenaddress [::]:3\nlistenaddress 0.0.0.0:4"
        #expect(
            SSHRules.listeners(in: output).map { "\($0.address) \($0.port) \($0.routingDomain)" } == [
                ":: 3 default", "0.0.0.0 4 default", "10.0.0.1 2 blue", "::1 1 default",
            ])
        #expect(SSHRules.listeners(in: "") == [.usual])
    }

    @Test func aLineNamesItsUserAndPort() {
        let line = SSHRules.line(key: Self.key, name: "ada", port: 61_001, command: ["agent"])
        #expect(line.hasPrefix("restrict,") && SSHRules.name(of: line) == "ada" && SSHRules.port(of: line) == 61_001)
    }

    @Test func aLineGetsOneExpiry() {
        let command = ["agent", "--connect.token-file", "/keys/ada.token", "--until-hangup"]
        let line = SSHRules.line(key: Self.key, name: "ada", port: 61_001, command: command)
        let expiring = SSHRules.line(line) { "20300102030405Z" }
        #expect(expiring == "restrict,expiry-time=\"20300102030405Z\"," + line.dropFirst("restrict,".count))
        #expect(SSHRules.line(expiring) { "20400101" } == expiring && SSHRules.line(line) { nil } == line)
        #expect(SSHRules.tokenFile(of: expiring) == "/keys/ada.token" && SSHRules.port(of: expiring) == 61_001)
    }

    @Test(arguments: [
        ("unknown option -- V\nOpenSSH_8.9p1 Ubuntu-3", false), ("OpenSSH_9.0p1", false), ("OpenSSH_9.1p1", true),
        ("OpenSSH_9.2, OpenSSL 3.0.11", true), ("OpenSSH_10.0p2 Debian-7", true), ("", false),
    ])
    func onlyNewerVersionsReadUTC(version: String, reads: Bool) { #expect(SSHRules.readsUTC(version: version) == reads) }

    @Test func everySettingIsNeeded() {
        func missing(_ lines: [String]) -> [String] {
            SSHRules.missing(in: SSHRules.settings(in: lines.joined(separator: "\n")), keysFile: "/keys")
        }
        #expect(missing(Self.confined).isEmpty)
        for line in Self.confined { #expect(!missing([line.prefix { $0 != " " } + " 0"] + Self.confined).isEmpty, "\(line)") }
    }
}
