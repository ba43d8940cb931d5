// What a change of rules does to an endpoint's entry points, and how workers get that change.

import PikoBase
import PikoConfig
import PikoServerSettings
import Testing

@testable import PikoSupervisor

@Suite struct ExposureTests {
    /// `rules`: added rules without their patterns, with spaces between them.
    private static func entries(_ kind: EndpointKind, _ rules: String) throws -> [EntryPoint] {
        var config = ServerConfig()
        config.proxy.publicURL = "https://*.piko.test"
        config.proxy.auth.hmacSecretKey = "secret"
        config.proxy.visitors.isHTTPPublic = true
        config.proxy.visitors.refusesOtherKinds = true
        config.rules.providers = [LoginProvider()]
        config.rules.providers[0].id = "p"
        var port = TCPPortConfig()
        port.address = try PortRange(settingText: ":5432")
        port.endpointID = "tcp"
        config.proxy.ports = [port]
        let guards = rules.split(separator: " ").map { AddedRule(stored: "match=*&\($0)").list }
        let map = AccessMap(config, owners: OwnerMap(config), guards: guards) { _ in false }
        return map.exposure(of: map.facts(of: kind.rawValue, AgentOffers(kind: { _ in kind }, claims: [:]))).all
    }

    @Test(arguments: [
        (EndpointKind.http, "", "token=required", "needs_token"),
        (.http, "token=required", "", "opened"),
        (.http, "", "login.provider=p&login.emails=a@b.c", "needs_login"),
        (.http, "login.provider=p&login.emails=a@b.c", "", "opened"),
        (.http, "login.provider=p&login.email_domains=b.c", "login.provider=p&login.emails=a@b.c", "narrowed"),
        (.http, "", "login.provider=gone&login.emails=a@b.c", "needs_login"),
        (.http, "", "login.provider=gone&login.emails=a@b.c&names_provider", "closed"),
        (.http, "access.allow=10.0.0.0/8", "access.allow=10.1.0.0/16", "narrowed"),
        (.http, "access.allow=10.0.0.1", "access.allow=10.0.0.2", "narrowed widened"),
        (.http, "", "access.allow=0.0.0.0/0&access.allow=::/0", ""),
        (.http, "token=required&access.allow=10.0.0.1", "token=required access.allow=10.0.0.1", ""),
        (.http, "", "key_of_a_later_version=1", "closed"),
        (.tcp, "", "token=required", "lost_way"),
        (.tcp, "", "login.provider=p&login.emails=a@b.c", "closed"),
        (.udp, "", "token=required", ""),
    ])
    func namesTheEffectsOfAChange(kind: EndpointKind, before: String, after: String, expected: String) throws {
        var comparison = WayComparison()
        let effects = comparison.effects(from: try Self.entries(kind, before), to: try Self.entries(kind, after))
        let words = effects.keys.map(\.rawValue).sorted()
        #expect(words.joined(separator: " ") == expected)
    }

    @Test func workersGetOnlyTheRulesThatChange() {
        var reader = GuardList.Reader()
        var known: [GuardList] = []
        for (names, sentCount) in [("ace", 3), ("abce", 1), ("abde", 1), ("bde", 0), ("bd", 0), ("", 0), ("a", 1)] {
            let lists = names.map { AddedRule(stored: "match=\($0)&token=required&without_tenant").list }
            let lines = GuardList.lines(of: lists, after: known)
            let sent = lines.filter { $0.hasPrefix("guard") }
            let read = lines.compactMap { reader.read($0) }
            #expect(read == [lists])
            #expect(sent.count == sentCount)
            known = lists
        }
    }

    @Test func aRuleThatFitsNoMessageClosesItsEndpoints() throws {
        let network = "2001:db8:1111:2222:3333:4444"
        let addresses = (1_000..<2_000).map { "&access.allow=\(network):5555:\($0)&access.deny=\(network):6666:\($0)" }.joined()
        let lines = GuardList.lines(of: [GuardList([try EndpointRule(settingText: "match=a-*" + addresses)], from: .shared)])
        let longest = lines.map(\.utf8.count).max() ?? 0
        #expect(longest <= Int(UInt16.max))
        var reader = GuardList.Reader()
        let entry = try #require(lines.compactMap { reader.read($0) }.first?.first?.entries.first)
        #expect(entry.match == "a-*" && entry.access == EndpointRule.closed.access)
    }

    @Test(arguments: ["option without_tenant", "affinity cookie", "timeout 1s", "or-user", "guard match=a&token=required", "except a"])
    func aWorkerSkipsALineThatBelongsToNoList(line: String) {
        var reader = GuardList.Reader()
        let read = ["begin", line, "end"].compactMap { reader.read($0) }
        #expect(read == [[]])
    }
}
