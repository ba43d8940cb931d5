// The keys that an invite takes, and the sshd settings that it insists on.

import Testing

@testable import PikoCLI

@Suite struct SSHRulesTests {
    private static let key = "ssh-ed25519 AAAA" + String(repeating: "b", count: 64)
    private static let confined = [
        "allowtcpforwarding remote", "allowstreamlocalforwarding no", "gatewayports no", "permittunnel no", "forcecommand none",
        "authorizedkeysfile /keys", "clientaliveinterval 15", "clientalivecountmax 3", "authorizedkeyscommand none",
        "trustedusercakeys none", "permitopen none", "disableforwarding no",
    ]

    @Test func onlyOnePlainKeyIsTaken() {
        #expect(SSHRules.publicKey(in: Self.key + " ada@laptop \"x\"\r\n") == Self.key)
        for text in [
            "", "ssh-ed25519", "no-pty \(Self.key)", "\(Self.key)\n\(Self.key)", Self.key + "\"", "-----BEGIN OPENSSH PRIVATE KEY-----",
        ] {
            #expect(SSHRules.publicKey(in: text) == nil, "\(text)")
        }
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
