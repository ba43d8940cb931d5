// The key `rules`: which rules apply, which one decides, what is refused, and what a change is said to lose.

import Foundation
import Testing

@testable import PikoConfig
@testable import PikoServerSettings

@Suite struct AddingRulesTests {
    private static let issuers = "proxy.issuers: [{id: i, issuer: x, jwks: {endpoint: 'https://i.test/'}}]\n"
    private static let jwt = "jwt: {issuer: i, audience: a, subjects: ['s*']}"

    private func config(_ entries: String, key: String = "rules") throws -> ServerConfig {
        try load(ServerConfig.self, "server", Self.issuers + "\(key): [\(entries)]")
    }

    private func ruleSet(_ entries: String) throws -> RuleSet<PlainRule> {
        var set = RuleSet<PlainRule>()
        set.configure(try config(entries).rules)
        return set
    }

    @Test(arguments: [
        (["web"], "*"), (["db"], "db"), (["acme/x"], ""), (["Acme/x"], "*"), (["in.a.test", "in._.test"], "*"), (["in.a.test"], ""),
    ])
    func anExceptionSparesOneName(_ names: [String], _ applied: String) throws {
        let set = try ruleSet("{match: '*', except: [db, 'acme/*', in.a.test], token: required}, {match: db, timeout: 1s}")
        #expect(set.rules(for: names, tenantRules: [], hasDomain: true).map(\.config.match).joined(separator: " ") == applied)
    }

    @Test(arguments: [
        ("*", "db", true, false), ("*", "db", false, true), ("*", "*/db", true, true), ("*", "acme/db", true, true),
        ("acme/*", "db", true, true), ("*/*", "db", true, true),
    ])
    func withADomainOnlyANamedTenantIsSpared(_ match: String, _ exception: String, _ hasDomain: Bool, _ isSpared: Bool) throws {
        let set = try ruleSet("{match: '\(match)', except: ['\(exception)'], token: required}")
        #expect(set.rules(for: ["acme/db"], tenantRules: [], hasDomain: hasDomain).isEmpty == isSpared)
        #expect(set.excepted(for: ["acme/db"], tenantRules: [], hasDomain: hasDomain).isEmpty != isSpared)
    }

    @Test func aTenantsOwnExceptionNeedsNoTenant() throws {
        let own = try config("{match: '*', except: [db], token: required}").rules.endpoints.map { PlainRule($0, isOperators: false) }
        #expect(RuleSet<PlainRule>().rules(for: ["acme/db"], tenantRules: own, hasDomain: true).isEmpty)
    }

    @Test func theNarrowestRuleDecidesAndThenTheEarlier() throws {
        let set = try ruleSet("{match: '*', timeout: 1s, affinity: cookie}, {match: '*b', timeout: 2s}, {match: 'a*', timeout: 3s}")
        let preferences = set.preferences(for: ["ab"], among: set.rules(for: ["ab"], tenantRules: [], hasDomain: false), hasDomain: false)
        #expect(preferences.timeout == .seconds(2) && preferences.affinity == .cookie)
    }

    @Test(arguments: [("a", "", false), ("a", ", token: waived", false), ("t/a", ", token: waived", true), ("t/a", "", false)])
    func onlyAWrittenWaiverForTheTenantCounts(_ match: String, _ token: String, _ waives: Bool) throws {
        let entry = "{match: \(match), \(Self.jwt)\(token)}"
        #expect(RuleDemands(try ruleSet(entry).rules(for: ["t/a"], tenantRules: [], hasDomain: true)).waivesToken == waives)
        let beaten = try ruleSet(entry + ", {match: '*', token: required}")
        #expect(!RuleDemands(beaten.rules(for: ["t/a"], tenantRules: [], hasDomain: true)).waivesToken)
    }

    @Test(arguments: [GuardList.Source.shared, .concurrent])
    func aListOfGuardsKeepsItsExceptionsAndWaivesNothing(_ source: GuardList.Source) throws {
        let rules = try config("{match: '*', except: [db], except_paths: [/x], \(Self.jwt), token: waived}").rules.endpoints
        var reader = GuardList.Reader()
        var set = RuleSet<PlainRule>()
        set.replaceGuards(with: GuardList.lines(of: [GuardList(rules, from: source)]).compactMap { reader.read($0) }[0])
        let applied = set.rules(for: ["web"], tenantRules: [], hasDomain: false)
        #expect(applied.map(\.config.exceptPaths) == [["/x"]] && !RuleDemands(applied).waivesToken)
        #expect(set.rules(for: ["db"], tenantRules: [], hasDomain: false).isEmpty)
    }

    @Test(arguments: [
        ("except: [a], timeout: 1s, token: waived", "needs login, jwt or forward_auth"), ("except: [a]", "has no rule"),
        ("except: ['a b'], timeout: 1s", "is not a pattern"), ("except_paths: [/a], timeout: 1s", "it has none"),
        ("except_paths: [a], token: required", "is not a plain path"), ("jwt: {issuer: i, audience: a}", "jwt.subjects is missing"),
        ("jwt: {issuer: j, audience: a, subjects: [b]}", "is not an ID in proxy.issuers"), ("max_visitor_rate: 5/s", "a minute"),
        ("max_visitor_rate: 0/m", "a minute"), ("cors_origins: ['https://a.test/']", "is not an origin"),
        ("cors_origins: ['https://a*.test']", "is not an origin"), ("subject_header: X-Piko-User", "manages itself"),
    ])
    func aMistakeHasItsLine(_ keys: String, _ message: String) {
        let said = refusal(ServerConfig.self, "server check", Self.issuers + "rules:\n  - {match: a, \(keys)}")
        #expect(said.contains(message) && said.contains(":3:"), "\(said)")
    }

    @Test func bothKeysAreOneSetting() throws {
        let rules = try config("{match: a, \(Self.jwt), cors_origins: ['*']}, {match: b, max_visitor_rate: 6/m}")
        #expect(try ServerConfig(flattened: rules.flattened).rules == rules.rules)
        #expect(try load(ServerConfig.self, "server", YAML.write(rules.yaml)).rules == rules.rules)
        let stored = rules.rules.endpoints.map { "'\($0.settingText)'" }.joined(separator: ", ")
        #expect(try config(stored, key: "endpoints").rules == rules.rules)
        #expect(
            refusal(ServerConfig.self, "server check", "endpoints: [{match: a, except: [b], timeout: 1s}]").contains("move the entries"))
    }

    @Test(arguments: [
        ("{match: '*', token: required}", "{match: '*', except: [a], token: required}", "a"),
        ("{match: a, token: required}", "{match: a, except_paths: [/x], token: required}", "a"),
        (
            "{match: a, token: required, access: {deny: [10.0.0.1]}}",
            "{match: a, token: required}, {match: '*', access: {deny: [10.0.0.1]}}", ""
        ),
        ("{match: a, \(jwt)}", "{match: a, jwt: {issuer: i, audience: a, subjects: [s1]}}", ""),
        ("{match: a, \(jwt)}", "{match: a, jwt: {issuer: i, audience: a, subjects: [t]}}", "a"),
        ("{match: a, \(jwt)}", "{match: a, \(jwt), token: waived}", "a"),
        ("{match: a, \(jwt)}", "{match: a, \(jwt), cors_origins: ['*']}", "a"),
    ])
    func aWrittenOpeningIsReportedButNeedsNoYes(_ old: String, _ new: String, _ lost: String) throws {
        let (before, after) = (try config(old).rules.endpoints, try config(new).rules.endpoints)
        #expect(LostGuards.patterns(from: before, to: after).joined() == lost)
        #expect(OmittedGuards.phrases(from: before, to: after).isEmpty)
        #expect(!OmittedGuards.phrases(from: before, to: try config("{match: a, timeout: 1s}").rules.endpoints).isEmpty)
    }

    @Test func anExceptionNamesItsOwner() throws {
        let named = OperatorEndpoints(try config("{match: '*', except: [ada-db, acme/db], token: required}"))
        #expect(named.exemptions["ada"] != nil && named.references[.tenant("acme")] != nil)
    }

    @Test func theMatcherOfOriginsAgreesWithItsCorpus() throws {
        let folder = repositoryRoot.appending(path: "Tests/Corpus/origin")
        for file in try FileManager.default.contentsOfDirectory(atPath: folder.path) {
            #expect(OriginFuzz.failure(of: try [UInt8](Data(contentsOf: folder.appending(path: file)))) == nil, "\(file)")
        }
    }
}
