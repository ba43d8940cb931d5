// Patterns of rules, and the sealed values of a login.

import PikoAuthentication
import PikoBase
import PikoConfig
import Testing

@testable import PikoWorker
@testable import PikoServerSettings

@Suite struct VisitorRulesTests {
    @Test(arguments: [
        ("graf*", "GRAFANA", true), ("graf*", "acme/grafana", true), ("graf*", "grafana/wiki", false), ("a", "ab", false),
        ("a*a", "a", false), ("a*b*c", "abbc", true), ("a*b*c", "acb", false), ("acme/*", "acme/x", true), ("acme/*", "x", false),
        ("*/x", "x", false), ("*", "acme/x", true),
    ])
    func patterns(_ pattern: String, _ name: String, _ expected: Bool) throws {
        #expect(
            PreparedRule(try EndpointRule(settingText: "match=\(pattern)&timeout=1s"), isOperators: true).pattern.matches(name) == expected)
    }

    @Test(arguments: [
        ("* admin", "admin", "* admin"), ("* admin", "web", "*"), ("acme/* admin", "acme/admin", "acme/* admin"),
        ("admin *", "admin", "admin"), ("* admin a*", "admin", "* admin"), ("* a* admin", "admin", "* a* admin"),
    ])
    func hiddenGuardsApplyAsWell(_ patterns: String, _ name: String, _ expected: String) throws {
        let list = try patterns.split(separator: " ").map {
            PreparedRule(try EndpointRule(settingText: "match=\($0)&token=required"), isOperators: true)
        }
        #expect(RuleList.entries(of: list, for: [name]).map(\.config.match).joined(separator: " ") == expected)
    }

    @Test func aHiddenLoginDoesNotReplaceTheToken() throws {
        let list = try ["match=*&timeout=1s", "match=a&login.provider=p&login.groups=g&max_body_bytes=1"].map {
            PreparedRule(try EndpointRule(settingText: $0), isOperators: true)
        }
        let policy = EndpointPolicy(RuleList.entries(of: list, for: ["a"]), endpoint: "a", version: 0)
        #expect(policy.provider == "p" && !policy.waivesToken && policy.bodyBytesMax == nil)
    }

    @Test(arguments: ["ada@example.com", "Ada@Example.com", "ADA@EXAMPLE.COM"], ["ada@example.com", "Ada@Example.com", "adA@example.COM"])
    func aRevokedAddressIgnoresCaseButATokenDoesNot(_ listed: String, _ own: String) {
        let revoked = RevokedTokens(TokenDigest.sought(subject: Array(listed.utf8)).map { RevokedToken(mark: $0, tenant: "") })
        #expect(Visitor(subject: "1", email: own, domain: "").isRevoked(revoked, tenant: []))
        #expect(!Visitor(subject: "1", email: "b" + own, domain: "").isRevoked(revoked, tenant: []))
        #expect(revoked.contains(TokenDigests(subject: TokenDigest.subject(Array(own.utf8))), tenant: []) == (listed == own))
    }

    private func keys(_ secrets: String...) throws -> LoginKeys {
        var config = RulesConfig()
        (config.keys, config.providers) = (secrets, [LoginProvider()])
        return try #require(LoginKeys(config))
    }

    /// A worker remembers the cookies that it has opened. A shorter lifetime applies to them too.
    @Test(arguments: [60, 600] as [UInt64])
    func aRememberedSessionEnds(lifetime: UInt64) throws {
        var config = try keys("key").config
        config.sessionLifetime = .seconds(600)
        let issuer = try #require(LoginKeys(config))
        let provider = try #require(issuer.mark(ofProvider: nil))
        let visitor = Visitor(subject: "ada", email: "", domain: "")
        let session = Session(provider: provider, terms: nil, host: [], endpoint: [], began: 1_000, groupsDigest: "", visitor: visitor)
        let cookie = Array(issuer.cookie(for: session).value.utf8)
        config.sessionLifetime = .seconds(lifetime)
        let worker = try #require(LoginKeys(config))
        let end = 1_000 + lifetime
        let subjects = [1_000, end - 1, end, end + 3_599].map { worker.session(in: cookie.span, now: $0)?.visitor.subject }
        #expect(subjects == ["ada", "ada", nil, nil])
    }

    @Test func aSealedValueOpensOnlyUnchangedInTimeAndForItsPurpose() throws {
        let (old, fields) = (try keys("old"), ["", "a\nb", "9999999999"])
        let sealed = Array(old.seal(.ticket, fields, until: 100).utf8)
        #expect(try keys("new", "old").open(.ticket, sealed, now: 99)?.fields == fields)
        #expect(try keys("new").open(.ticket, sealed, now: 99) == nil)
        #expect(old.open(.ticket, sealed, now: 100) == nil && old.open(.session, sealed, now: 99) == nil)
        #expect(Array(old.seal(.ticket, fields, until: 100).utf8) != sealed)
        for index in sealed.indices {
            var changed = sealed
            changed[index] = changed[index] == 0x41 ? 0x42 : 0x41
            #expect(old.open(.ticket, changed, now: 99) == nil && old.open(.ticket, Array(sealed[..<index]), now: 99) == nil)
        }
    }
}
