// What nodes share of their settings, and the tokens that let a machine join.

import PikoBase
import PikoConfig
import PikoJSON
import PikoNodeState
import PikoReactor
import PikoServerSettings
import Testing

@testable import PikoSupervisor

@Suite struct JoiningTests {
    private func values(_ yaml: String) throws -> SettingValues { try SettingValues(ConfigFile(name: "test", bytes: Array(yaml.utf8))) }

    @Test func everyKeySurvivesItsFile() throws {
        let keys = ServerConfig.keys.filter { $0.path != "rules" }  // It excludes endpoints.
        let all = SettingValues(Dictionary(keys.map { ($0.path, $0.defaultTexts) }) { $1 })
        #expect(try SettingValues(ConfigFile(name: "test", bytes: all.yaml)) == all)
    }

    @Test(arguments: [
        "proxy: {auth: {}, ports: []}", "proxy: {error_page: \"a: b\\n# ${HOME} é\", routes: [{host: a.test, path: /x, endpoint_id: a}]}",
        "endpoints: [{match: a, request_headers: {set: {X-Key: 'a&b=c, d'}}}]",
        "upstream: {tenants: [{id: '007', auth: {hmac_secret_key: 'null'}, limits: {max_tunnels: 3}}, {id: b, public: true}]}",
    ])
    func settingsSurviveTheJourney(yaml: String) throws {
        let given = try values(yaml)
        let arrived = try SharedKeys.bundle(JSONValue(document: try SettingsBundle(given, files: [:]).json.documentBytes))
        #expect(try SettingValues(ConfigFile(name: "test", bytes: arrived.values.yaml)) == given)
    }

    @Test func filesTravelAsContents() throws {
        let given = try values("proxy: {tls: {certs: ['/a:/b']}, auth: {jwks: {endpoint: 'file:///c'}}}\nlogin: {key_files: [/d]}")
        let bundle = try SettingsBundle(given) { path, _ in Array(path.utf8) }
        let stored = try SettingValues(ConfigFile(name: "test", bytes: bundle.values.yaml)).resolvingPaths(in: "/state")
        #expect(stored.mappingFiles { String(decoding: bundle.files[String($1.dropFirst(7))] ?? [], as: UTF8.self) } == given)
    }

    @Test(arguments: [
        "acme.dns.hook", "acme.storage", "upstream.tenants_dir", "server.user", "server.revoked_tokens_file", "admin.bind_addr",
        "proxy.advertise_addr", "cluster.join", "proxy.error_page_file", "login.providers.0.root_cas", "proxy.ports.0.tls.certs",
    ])
    func aRecordNamesNoPathOrProgram(key: String) {
        let json = JSONValue(fields: ["version": .integer(1), "values": .object([JSONMember(key, JSONValue(strings: ["/x"]))])])
        #expect(throws: ConfigError.self) { try SharedKeys.bundle(json) }
    }

    @Test(arguments: [
        ("proxy.bind_addr", ":443", ":443"), ("proxy.bind_addr", "10.0.0.1:443", "this-node:443"), ("proxy.bind_addr", "192.0.2.1:1", ":1"),
        ("proxy.ports.0.bind_addr", "10.0.0.1:1-9", "this-node:1-9"), ("proxy.ports.0.bind_addr", "10.9.9.9:1", ""),
        ("proxy.ports.0.bind_addr", "[::1]:1", "[::1]:1"), ("acme.dns.bind_addr", "192.0.2.1:53", ""),
    ])
    func aMachinesAddressIsNotShared(key: String, own: String, shared: String) {
        #expect(SharedKeys.part(of: SettingValues([key: [own]]), host: "10.0.0.1")[key] == shared)
    }

    @Test(arguments: [("", "public", false), ("public", "", false), ("", "all", true), ("all", "public", true)])
    func aPortsUsualTenantsAreNoDifference(own: String, shared: String, differs: Bool) throws {
        func bundle(_ tenants: String) throws -> SettingsBundle {
            var texts = ["proxy.ports": [], "proxy.ports.0.bind_addr": [":8883"], "proxy.ports.0.route": ["sni"]]
            if !tenants.isEmpty { texts["proxy.ports.0.tenants"] = [tenants] }
            return try SettingsBundle(SettingValues(texts), files: [:])
        }
        #expect(try SharedKeys.differences(own: bundle(own), shared: bundle(shared)).isEmpty != differs)
    }

    @Test func aNodeBehindNATListensOnItsOwnAddress() throws {
        let own = try #require(SocketAddress(text: "10.0.0.1:8003"))
        let settings = try NodeAddress("192.0.2.1", usual: own, machine: [own]).settings(nodeID: "a", proxy: ":443")
        let keys = ["cluster.gossip.bind_addr", "cluster.gossip.advertise_addr", "proxy.advertise_addr"]
        #expect(keys.map { settings[$0] } == ["10.0.0.1:8003", "192.0.2.1:8003", "192.0.2.1"])
    }

    @Test func onlyAWholeTokenIsRead() {
        let token = JoinToken(secret: Array(0..<32))
        #expect(JoinToken(text: token.text) == token)
        for count in 0..<token.text.count { #expect(JoinToken(text: String(token.text.prefix(count))) == nil) }
    }

    @Test func openInvitationsAreBounded() {
        var invitations = Invitations()
        let now = SystemClock.now
        let added = (0...Invitations.countMax).filter { invitations.add([UInt8($0)], life: .seconds(9), now: now) }
        #expect(added.count == Invitations.countMax)
        invitations.use([3])
        let hasRoom = invitations.add([200], life: .seconds(9), now: now)
        #expect(hasRoom && invitations.refusal(of: [3], now: now) != nil && invitations.refusal(of: [0], now: now) == nil)
    }

    @Test func anInvitationEndsOnTimeAndFreesItsPlace() {
        var invitations = Invitations()
        var now = SystemClock.now
        for round in 0..<3 {
            let secrets = (0...Invitations.countMax).map { [UInt8(round), UInt8($0)] }
            let added = secrets.filter { invitations.add($0, life: .seconds(9), now: now) }
            #expect(added.count == Invitations.countMax)
            #expect(added.allSatisfy { invitations.refusal(of: $0, now: now + .milliseconds(8_999)) == nil })
            let end = now + .seconds(9)
            #expect(added.allSatisfy { invitations.refusal(of: $0, now: end) == "the token has expired" })
            now = end
        }
    }
}
