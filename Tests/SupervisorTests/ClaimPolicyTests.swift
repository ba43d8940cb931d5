// What the configuration lets agents claim, and the supervisor's other pure parts of claims.

import PikoBase
import PikoConfig
import PikoControl
import PikoGossip
import PikoOwners
import Testing

@testable import PikoSupervisor
@testable import PikoServerSettings

private func config(_ text: String) throws -> ServerConfig {
    try ServerConfig(Invocation(command: .serverCheck), file: ConfigFile(name: "test.yaml", bytes: Array(text.utf8)), environment: [:])
}

private let common = """
    proxy:
      public_url: https://*.piko.test
      routes: [{host: shop.test, path: /api, endpoint_id: acme/api}, {host: "*.eu.test", endpoint_id: acme/eu}]
      tls: {client: {server_name: Node.test}}
      ports: [{bind_addr: ":20000-20019", route: agents}]
    upstream:
      host: Agents.test

    """

private func tenant(_ id: String, _ more: String) -> String {
    "    - {id: \(id), public: true, auth: {hmac_secret_key: a key that is long enough for tenant \(id)}, \(more)}\n"
}

private let withTenants =
    common + "  tenants:\n" + tenant("acme", #"domains: [Acme.piko.test], claims: {hosts: ["*.test"], ports: [20000-20009, "30000"]}"#)
    + tenant("beta", "domains: [beta.test], routes: [{host: www.beta.test, endpoint_id: www}], claims: {ports: [20010-20019]}")

@Suite struct ClaimPolicyTests {
    @Test(arguments: ["piko.test", "k8s.piko.test"])
    func aWildcardIngressInAReservedDomainKeepsItsExactHosts(_ domain: String) throws {
        let proxy = #"proxy: {public_url: "https://*.piko.test", routes: ["*.\#(domain)=ingress._.\#(domain)"]}"#
        let policy = ClaimPolicy(try config(proxy + "\nupstream: {host: agents.\(domain)}"))
        #expect(policy.reservation(of: "www.\(domain)", against: "ingress.www.\(domain)") == nil)
        #expect(policy.reservation(of: "www.\(domain)", against: "www") == .routed)
        #expect(policy.reservation(of: "agents.\(domain)", against: "ingress.agents.\(domain)") == .reserved)
    }

    @Test func onlyAnIngressOfTheSameControllerClaimsAHostBelowAWildcardIngress() throws {
        let policy = ClaimPolicy(try config(#"proxy: {routes: ["*.a.test=eu-ingress._.a.test", "y.a.test=web", "*.b.test=web"]}"#))
        #expect(policy.reservation(of: "x.a.test", against: "eu-ingress.x.a.test") == nil)
        let refused = [
            ("x.a.test", "ingress.x.a.test"), ("x.a.test", "eu-ingress.z.a.test"), ("x.a.test", "acme/eu-ingress.x.a.test"),
            ("x.a.test", "eu-ingress._.a.test"), ("y.a.test", "eu-ingress.y.a.test"), ("x.b.test", "eu-ingress.x.b.test"),
        ]
        for (host, endpoint) in refused { #expect(policy.reservation(of: host, against: endpoint) == .routed, "\(endpoint)") }
    }

    @Test(
        arguments: [
            ("own.test", nil), ("web.acme.piko.test", .reserved), ("acme.piko.test", nil), ("a.b.acme.piko.test", nil),
            ("AGENTS.test", .reserved), ("Other.ACME.piko.test", .reserved), ("web.piko.test", .reserved), ("piko.test", .reserved),
            ("beta.test", .reserved), ("web.Beta.test", .reserved), ("a.web.beta.test", .reserved),
            ("SHOP.test", .routed), ("x.eu.test", .routed), ("www.beta.test", .routed), ("own.example", .tenant),
            ("20000", nil), ("20010", .tenant), ("30000", .notOffered),
        ] as [(String, ClaimRefusal.Reason?)])
    func ofATenant(_ text: String, _ expected: ClaimRefusal.Reason?) throws {
        let policy = ClaimPolicy(try config(withTenants))
        let name = try #require(ClaimName(text))
        #expect(policy.objection(to: name, of: "acme/web", isNew: true) == expected)
        #expect(policy.objection(to: name, of: "gone/web", isNew: true) != nil)
    }

    @Test(
        arguments: [
            ("own.example", nil), ("web.piko.test", .reserved), ("node.test", .reserved), ("other.piko.test", .reserved),
            ("other.x.piko.test", .reserved),
            ("piko.test", .reserved), ("20019", nil), ("20020", .notOffered),
        ] as [(String, ClaimRefusal.Reason?)])
    func withoutTenants(_ text: String, _ expected: ClaimRefusal.Reason?) throws {
        let policy = ClaimPolicy(try config(common.replacing("acme/", with: "")))
        #expect(policy.objection(to: try #require(ClaimName(text)), of: "web", isNew: true) == expected)
    }

    @Test(arguments: [("own.test", "acme/web"), ("own.example", ClaimUpdate.nobody), ("web.beta.test", nil), ("20010", nil)])
    func whereAClaimLeads(_ text: String, _ expected: String?) throws {
        let claim = Claim(name: try #require(ClaimName(text)), endpoint: "acme/web", holder: 0, round: 0, granted: 0, heldUntil: 0)
        #expect(ClaimPolicy(try config(withTenants)).target(of: claim) == expected)
        #expect(ClaimUpdate(ClaimUpdate.owner(claim.name, expected).text) == .owner(claim.name, expected))
    }

    @Test func tenantsShareNoPorts() throws {
        #expect(throws: ConfigError.self) { try config(withTenants.replacing("20010-", with: "20009-")) }
        // Tenants' files are checked one by one.
        var overlapping = try config(withTenants)
        overlapping.upstream.tenants[1].claims.ports = ["20009-20019"]
        #expect(ClaimPolicy(overlapping).objection(to: .port(20_009), of: "acme/web", isNew: true) == .sharedPort)
        #expect(ClaimPolicy(overlapping).objection(to: .port(20_009), of: "acme/web", isNew: false) == nil)
    }

    @Test func aFactOutlivesItsLastAgentForAMoment() {
        var facts = AgentFacts()
        let (web, start) = (ExactName("web"), Instant(nanoseconds: 1))
        let edges = [1, 1, -1, -1].map { facts.countLocal(.kind(web, .tcp), $0, now: start) }
        #expect(edges == [true, false, false, true])
        facts.set(.kind(web, .tls), at: "n2", isPresent: true, now: start)
        #expect(facts.kind(of: web) == .tcp)
        facts.forget(node: "n2", now: start + .seconds(2))
        facts.fade(after: .seconds(3), now: start + .seconds(4))
        #expect(facts.kind(of: web) == .tls)
        facts.fade(after: .seconds(3), now: start + .seconds(5))
        #expect(facts.kind(of: web) == nil && !facts.isFading)
    }

    @Test(arguments: [("*.eu.s.test", true), ("*.a.eu.s.test", true), ("*.s.test", false), ("*", false)])
    func aUserSharesATenantsWildcard(granted: String, mayClaim: Bool) throws {
        var users = OwnerIndex()
        users.insert(Owner(user: "ada", ClaimScope(hosts: [granted], ports: []), created: 1))
        let map = OwnerMap(try config("upstream:\n  tenants:\n" + tenant("acme", #"claims: {hosts: ["*.eu.s.test"]}"#))).with(users)
        #expect(map.isSetAside(.host("x.a.eu.s.test"), against: "ada-web") != mayClaim)
    }

    @Test(arguments: [("*.s.test", false), ("*.eu.s.test", false), ("*.own.eu.s.test", true), ("x.own.eu.s.test", true)])
    func noClaimGetsAnotherOwnersCookies(granted: String, mayClaim: Bool) {
        var server = ServerConfig()
        server.server.domain = "piko.test"
        var map = OwnerMap(server)
        map.recorded.insert(Owner(user: "ada", ClaimScope(hosts: [granted], ports: []), created: 1))
        map.recorded.insert(Owner(user: "bob", ClaimScope(hosts: ["own.eu.s.test"], ports: []), created: 2))
        #expect(map.isBelowForeignHost("x.own.eu.s.test", for: "ada-web", claimant: { _ in nil }) != mayClaim)
        #expect(map.isShared(cookieDomain: "own.eu.s.test", host: "own.eu.s.test", by: .user("bob"), infersTenant: false) == mayClaim)
        #expect(map.isShared(cookieDomain: "eu.s.test", host: "own.eu.s.test", by: .user("bob"), infersTenant: false))
    }

    @Test func aFilesGrantTakesNothingFromAStoredTenant() throws {
        var server = try config(common + "  tenants:\n" + tenant("acme", "claims: {hosts: [a.test], ports: [20001]}"))
        server.server.domain = "piko.test"
        var stored = server.upstream.tenants[0]
        (stored.id, stored.ownerID, stored.created) = ("stored", "1", 1)
        server.upstream.tenants.append(stored)
        for name in [ClaimName.host("a.test"), .port(20_001)] {
            #expect(ClaimPolicy(server).objection(to: name, of: "stored/web", isNew: true) == nil)
            #expect(ClaimPolicy(server).objection(to: name, of: "acme/web", isNew: true) == .reserved)
            #expect(ClaimPolicy(server).objection(to: name, of: "acme/web", isNew: false) == nil)
        }
        #expect(!OwnerMap(server).isShared(cookieDomain: "a.test", host: "a.test", by: .tenant("stored"), infersTenant: false))
        #expect(OwnerMap(server).contestedHosts.count == 2)
    }

    @Test func theFile() throws {
        let text = "piko-leases 1\nshop.test acme/web z 0 1800000000000 1800608400 h\n20001 ssh 1 2 1800000000001 1800608400 r\n"
        let read = try #require(ClaimFile.parse(Array((text + "damaged\n").utf8)))
        #expect(read.damaged == 1 && Array("piko-leases 1\n".utf8) + ClaimFile.body(of: read.claims) == Array(text.utf8))
        #expect(ClaimFile.parse(Array("piko-leases 2\n".utf8)) == nil)
    }

    @Test func aLargeTableFitsIntoMessages() {
        let lines = (0..<50_000).map { ClaimUpdate.kind("tenant/endpoint-\($0)", .tcp).text }
        let pages = ControlFields.pages(.leases, lines: lines)
        #expect(pages.count < 40 && pages.allSatisfy { $0.bytes(.leases)?.count ?? .max < 65_536 })
        #expect(pages.flatMap { $0.lines(.leases) } == lines)
    }
}
