// Makes the rule that `piko rules add` or `piko rules set` stores. Pure.

import PikoBase
import PikoConfig
import PikoControl
import PikoDocuments
import PikoOwners
import PikoServerSettings

/// One request, and the rules that its pattern has.
struct RuleDraft {
    let request: RuleRequest
    /// More than one if several nodes have written at once.
    let former: [AddedRule]
    /// Whether the former guards go. Otherwise they stay, and their lists grow.
    let replaces: Bool
    let config: ServerConfig

    private static let bytesMax = 32_768
    private static let noLogin = "this server has no login; set login.providers first (docs/visitors.md)"

    private var kept: [EndpointRule] { replaces ? [] : former.map(\.rule) }
    private var coveredTenants: Bool { former.contains { !$0.options.contains(.withoutTenant) } }

    func rule() throws(Refusal) -> AddedRule {
        var added = AddedRule(try guards())
        if !added.rule.isGuard, former.contains(where: \.rule.isGuard) {
            let advice = "to change only its other keys, use piko rules add; to drop the guards, use piko rules remove"
            throw Refusal(.conflict, field: "match", "the rule would lose all its guards; \(advice)")
        }
        try checkLogin(of: added.rule)
        try chooseProvider(of: &added)
        try checkJWT(of: added.rule)
        try checkNewGuards(of: added.rule)
        // Forgetting the flag must not close the tenants' endpoints.
        let wasWithoutTenant = !former.isEmpty && former.allSatisfy { $0.options.contains(.withoutTenant) }
        if request.settings.isWithoutTenant ?? wasWithoutTenant {
            if request.match.contains("/") { throw Refusal(field: "without_tenant", "the pattern names a tenant; remove one of the two") }
            if !replaces, coveredTenants {
                let advice = "to take it off them, use piko rules set; to guard only your own further, use another pattern"
                throw Refusal(.conflict, field: "without_tenant", "this pattern's rule also guards tenants' endpoints; \(advice)")
            }
            added.options.insert(.withoutTenant)
        }
        if let problem = added.rule.problem ?? RulesConfig.problemOfAddedRules(config) { throw Refusal(field: "match", problem) }
        guard added.storedText.utf8.count <= Self.bytesMax else { throw Refusal(field: "match", "its rule is too long; merge its lists") }
        return added
    }

    /// The report of the change shows neither of these for offline endpoints.
    func warnings(about added: AddedRule) -> [String] {
        var found: [String] = []
        if added.options.contains(.withoutTenant), coveredTenants {
            found.append("tenants' endpoints lose this rule, including offline ones; to cover them, give --without-tenant=false")
        }
        let spared = added.rule.except.filter { pattern in !former.allSatisfy { $0.rule.except.contains(pattern) } }
        if !spared.isEmpty { found.append("the rule no longer applies to \(spared.joined(separator: ", ")), including offline endpoints") }
        let named = former.first { $0.options.contains(.namesProvider) }?.rule.login.provider
        if let named, added.rule.hasLogin, !added.options.contains(.namesProvider) {
            found.append("the rule now follows each endpoint's login provider; to keep its own, give --provider \(named)")
        }
        for (before, after) in zip(Self.values(of: former.map(\.rule)), Self.values(of: [added.rule])) where after.text == nil {
            guard let text = before.text else { continue }
            let flag = before.key.split(separator: "_").joined(separator: "-")
            found.append("the rule loses its \(before.key); to keep it, give --\(flag) \(text)")
        }
        return found
    }

    /// The keys with one value. Of the limits that several nodes have written at once, the lowest counts.
    private static func values(of rules: [EndpointRule]) -> [(key: String, text: String?)] {
        func lowest(_ limits: [Int]) -> String? { limits.filter { $0 > 0 }.min()?.description }
        let preferences = RulePreferences(rules)
        return [
            ("max_body_bytes", lowest(rules.map(\.bodyBytesMax))),
            ("max_request_rate", lowest(rules.map(\.requestRateMax))),
            ("timeout", preferences.timeout?.settingText),
            ("affinity", preferences.affinity?.rawValue),
            ("max_visitor_rate", lowest(rules.map(\.visitorRateMax)).map { "\($0)/m" }),
            ("subject_header", rules.map(\.subjectHeader).first { !$0.isEmpty }),
        ]
    }

    /// The value of the key `token`, if any.
    private func token() throws(Refusal) -> [String] {
        let given = request.settings
        let keepsStrictToken = kept.contains { $0.requiresToken && !$0.acceptsUsers }
        if keepsStrictToken, given.acceptsUsers == true {
            throw Refusal(.conflict, field: "token_or_user", "this pattern's rule admits only tokens; replace it with piko rules set")
        }
        if keepsStrictToken || given.requiresToken == true { return [EndpointRule.required] }
        return given.acceptsUsers == true || kept.contains(where: \.acceptsUsers) ? [EndpointRule.orUser] : []
    }

    private func checkLogin(of rule: EndpointRule) throws(Refusal) {
        if !rule.login.publicPaths.isEmpty, rule.login.people.isEmpty, rule.login.groups.isEmpty {
            throw Refusal(field: "public_paths", "lifts only this rule's own login; give allow_email, allow_domain or allow_group too")
        }
        guard request.settings.acceptsUsers == true else { return }
        if config.server.domain.isEmpty { throw Refusal(.conflict, field: "token_or_user", "users need server.domain; use require_token") }
        if config.rules.providers.isEmpty { throw Refusal(.conflict, field: "token_or_user", Self.noLogin) }
    }

    private func checkJWT(of rule: EndpointRule) throws(Refusal) {
        guard rule.hasJWT else { return }
        let keys: KeyValuePairs = [
            "jwt_issuer": rule.jwt.issuer.isEmpty, "jwt_audience": rule.jwt.audience.isEmpty, "jwt_subjects": rule.jwt.subjects.isEmpty,
        ]
        if let missing = keys.first(where: \.value)?.key {
            throw Refusal(field: missing, "is missing; give an issuer, an audience and subjects, where * stands for any text")
        }
        if let problem = RuleMistakes.problem(ofIssuerIn: rule, among: config.rules.issuers.map(\.id)) {
            throw Refusal(field: "jwt_issuer", problem)
        }
    }

    /// A guard that `add` gives to a rule must not weaken the rule, nor be weaker than it was asked for.
    private func checkNewGuards(of rule: EndpointRule) throws(Refusal) {
        if rule.hasLogin, rule.hasJWT, kept.contains(where: { $0.hasLogin != $0.hasJWT }) {
            throw Refusal(
                .conflict, field: "match",
                "its rule would admit an access token or a login; if you mean that, use piko rules set; to demand both, use another pattern"
            )
        }
        let guards: [(EndpointRule) -> Bool] = [{ $0.hasLogin }, { $0.hasJWT }, { $0.requiresToken }, { !$0.access.allow.isEmpty }]
        guard guards.contains(where: { has in has(rule) && !kept.contains(where: has) }) else { return }
        let given = request.settings.callers
        let inherited = Set(rule.except).subtracting(given.except ?? []).union(Set(rule.exceptPaths).subtracting(given.exceptPaths ?? []))
        if inherited.isEmpty { return }
        let advice = "if you mean that, repeat its exceptions or use piko rules set"
        throw Refusal(.conflict, field: "match", "the new guard would skip \(inherited.sorted().joined(separator: ", ")) too; \(advice)")
    }

    private func joined(_ given: [String]?, _ old: [String]) -> [String] { Set(old + (given ?? [])).sorted() }

    /// An exception would weaken the guards that the rule has, so only `set` gives it one.
    private func exceptions(_ given: [String]?, _ list: KeyPath<EndpointRule, [String]>, field: String) throws(Refusal) -> [String] {
        guard let first = kept.first else { return joined(given, []) }
        let common = first[keyPath: list].filter { item in kept.allSatisfy { $0[keyPath: list].contains(item) } }
        guard Set(given ?? []).isSubset(of: common) else {
            throw Refusal(.conflict, field: field, "this pattern has a rule already; to give it an exception, use piko rules set")
        }
        return common
    }

    private func callerValues() throws(Refusal) -> [(field: String, key: String, texts: [String])] {
        let given = request.settings.callers
        let checks = kept.filter(\.hasJWT).map(\.jwt)
        let issuer = given.issuer ?? checks.first?.issuer
        let audience = given.audience ?? checks.first?.audience
        guard checks.allSatisfy({ $0.issuer == issuer && $0.audience == audience && $0.subjects == checks[0].subjects }) else {
            throw Refusal(.conflict, field: "jwt_issuer", "this pattern's rule checks other access tokens; replace it with piko rules set")
        }
        return [
            ("except", "except", try exceptions(given.except, \.except, field: "except")),
            ("except_paths", "except_paths", try exceptions(given.exceptPaths, \.exceptPaths, field: "except_paths")),
            ("jwt_issuer", "jwt.issuer", issuer.map { [$0] } ?? []),
            ("jwt_audience", "jwt.audience", audience.map { [$0] } ?? []),
            ("jwt_subjects", "jwt.subjects", joined(given.subjects, checks.flatMap(\.subjects))),
            ("cors_origins", "cors_origins", joined(given.origins, kept.flatMap(\.corsOrigins))),
        ]
    }

    private func guards() throws(Refusal) -> EndpointRule {
        // Rules that several nodes have added at once all apply, so joining their lists would admit more than the request names.
        let addresses = kept.map(\.access.allow).reduce([], StrictestValue.intersection)
        let logins = kept.filter(\.hasLogin).map(\.login)
        let people = logins.map(\.people)
        guard logins.allSatisfy({ $0 == logins[0] }) else {
            throw Refusal(.conflict, field: "match", "several nodes gave it different logins at the same time; use piko rules set")
        }
        let given = request.settings
        var values: [(field: String, key: String, texts: [String])] = [
            ("match", "match", [request.match]),
            ("allow_ip", "access.allow", joined(given.addresses, addresses)),
            ("require_token", "token", try token()),
            ("allow_email", "login.emails", joined(given.emails, people.flatMap(\.emails))),
            ("allow_domain", "login.email_domains", joined(given.domains, people.flatMap(\.domains))),
            ("allow_group", "login.groups", joined(given.groups, logins.flatMap(\.groups))),
            ("public_paths", "login.public_paths", joined(given.publicPaths, logins.flatMap(\.publicPaths))),
        ]
        values += try callerValues()
        let chosen: [String: String?] = [
            "max_body_bytes": given.bodyBytesMax?.description, "max_request_rate": given.requestRateMax?.description,
            "timeout": given.timeout, "affinity": given.affinity?.rawValue,
            "max_visitor_rate": given.callers.visitorRateMax, "subject_header": given.callers.subjectHeader,
        ]
        for (key, keptText) in Self.values(of: kept) {
            if let text = chosen[key, default: nil] ?? keptText { values.append((key, key, [text])) }
        }
        var rule = EndpointRule()
        for (field, key, texts) in values {
            for text in texts {
                do throws(SettingError) {
                    try rule.assign(text, to: key)
                } catch {
                    throw Refusal(field: field, "\"\(text)\" \(error.message)")
                }
            }
        }
        return rule
    }

    private func chooseProvider(of added: inout AddedRule) throws(Refusal) {
        let named = request.settings.provider
        guard added.rule.hasLogin else {
            if named != nil { throw Refusal(field: "provider", "needs allow_email, allow_domain or allow_group") }
            return
        }
        let providers = config.rules.providers.map(\.id)
        guard let first = providers.first else {
            let people = added.rule.login.people
            let field = people.isEmpty ? "allow_group" : people.emails.isEmpty ? "allow_domain" : "allow_email"
            throw Refusal(.conflict, field: field, Self.noLogin)
        }
        if let named, !providers.contains(named) {
            throw Refusal(field: "provider", "\"\(named)\" is not in login.providers; use \(providers.joined(separator: " or "))")
        }
        // Another provider would end the sessions of those who stay on the list.
        let earlier = former.first(where: \.rule.hasLogin)
        added.rule.login.provider = named ?? earlier?.rule.login.provider ?? providerBeside ?? first
        let staysNamed = !replaces && earlier?.options.contains(.namesProvider) == true
        if named != nil || staysNamed { added.options.insert(.namesProvider) }
    }

    /// The provider that the other rules of a single endpoint name.
    private var providerBeside: String? {
        guard !request.match.contains("*") else { return nil }
        let pattern = EndpointPattern(request.match)
        let ofTenant = config.upstream.tenants.first { $0.id == NameSearch.tenant(request.match) }?.endpoints ?? []
        return (config.rules.endpoints + ofTenant).first { $0.hasLogin && EndpointPattern($0.match).mayOverlap(pattern) }?.login.provider
    }
}
