// Chooses the rules of an endpoint from all lists. Workers enforce the result, and `Exposure` describes it. Pure.

import PikoConfig

/// The operator's list, and the guards beside them.
package struct RuleSet<Rule: ListedRule> {
    private struct Guards {
        let list: GuardList
        let entries: [Rule]

        init(_ list: GuardList) {
            self.list = list
            entries = list.entries.map { Rule($0, isOperators: list.tenant == nil, isHidden: true, aim: .owner, source: list.source) }
        }
    }

    package private(set) var configured: [Rule] = []
    private var guards: [Guards] = []
    package private(set) var providers: [String] = []

    package init() {}

    package mutating func configure(_ config: RulesConfig) {
        configured = config.endpoints.map { Rule($0, isOperators: true, isHidden: false, aim: .owner, source: nil) }
        providers = config.providers.map(\.id)
    }

    /// Prepares only the lists that have changed.
    package mutating func replaceGuards(with lists: [GuardList]) {
        let (old, new) = Array.withoutCommonEnds(guards, lists) { $0.list == $1 }
        guards.replaceSubrange(old.indices, with: new.map { Guards($0) })
    }

    /// The operator's rules come first. `names`: the endpoint's whole name, and that of a wildcard Ingress above it.
    package func rules(for names: [String], tenantRules: [Rule], hasDomain: Bool) -> [Rule] {
        let tenant = OwnerName.tenantName(ofEndpoint: names[0])
        let folded = names.map(EndpointPattern.Name.init)
        var found = [configured, tenantRules].flatMap { Self.entries(of: $0, for: names, hasDomain: hasDomain) }
        let matching = guards.filter { guards in
            guards.list.applies(toTenant: tenant) && guards.entries.contains { entry in folded.contains { entry.pattern.matches($0) } }
        }
        let added = matching.flatMap { guards -> [(rule: Rule, followsProvider: Bool)] in
            let entries = Self.entries(of: guards.entries, for: names, hasDomain: hasDomain).filter { $0.config.restricts }
            return entries.map { (rule: $0, followsProvider: guards.list.followsProvider) }
        }
        let naming = found + added.filter { !$0.followsProvider }.map { $0.rule }
        let provider = chooseProvider(namedBy: naming, otherwise: added.map { $0.rule })
        for (entry, followsProvider) in added {
            let rule = followsProvider ? Self.moving(entry, to: provider) : entry
            if found.contains(where: { $0.isOperators == rule.isOperators && $0.config.onlyGuard == rule.config }) { continue }
            // A tenant's forward auth must not see the requests that the operator's refuses.
            found.insert(rule, at: rule.isOperators ? found.count(where: { $0.isOperators }) : found.count)
        }
        return found
    }

    /// The rules that `except` keeps from the endpoint.
    package func excepted(for names: [String], tenantRules: [Rule], hasDomain: Bool) -> [Rule] {
        let tenant = OwnerName.tenantName(ofEndpoint: names[0])
        let all = configured + guards.filter { $0.list.applies(toTenant: tenant) }.flatMap { $0.entries } + tenantRules
        return all.filter { rule in
            !rule.exceptions.isEmpty && !rule.applies(to: names, hasDomain: hasDomain) && names.contains { rule.pattern.matches($0) }
        }
    }

    /// The rules of `piko rules` that give the endpoint only a timeout or an affinity, so that `rules` leaves them out.
    package func onlyPreferring(for names: [String], hasDomain: Bool) -> [Rule] {
        let tenant = OwnerName.tenantName(ofEndpoint: names[0])
        let added = guards.filter { $0.list.source == .rule && $0.list.applies(toTenant: tenant) }.flatMap { $0.entries }
        return added.filter { !$0.config.restricts && $0.applies(to: names, hasDomain: hasDomain) }
    }

    private static func entries(of list: [Rule], for names: [String], hasDomain: Bool) -> [Rule] {
        guard list.contains(where: { $0.config.addsUp || $0.source == .rule }) else {
            return RuleList.entries(of: list, for: names, hasDomain: hasDomain)
        }
        let tenant = OwnerName.tenantName(ofEndpoint: names[0]) ?? ""
        return list.filter { $0.applies(to: names, hasDomain: hasDomain) }.map { rule in
            let aim = rule.pattern.aim(atTenant: tenant, hasDomain: hasDomain && rule.isOperators)
            if aim == .owner { return rule }
            return Rule(rule.config, isOperators: rule.isOperators, isHidden: rule.isHidden, aim: aim, source: rule.source)
        }
    }

    /// An endpoint's rules in the order in which they decide about a timeout, an affinity or one header: the operator's before the
    /// tenant's, a command's before a list's, the narrowest, the earlier. The entries of `endpoints` keep their order.
    package static func ranked(_ rules: [Rule]) -> [Rule] {
        func rank(_ index: Int) -> (Int, Int, Int, Int, Int) {
            let rule = rules[index]
            let isAdded = rule.source == .rule
            let (wildcards, literals) = isAdded || rule.config.addsUp ? breadth(of: rule.config.match) : (0, 0)
            return (rule.isOperators ? 0 : 1, isAdded ? 0 : 1, wildcards, literals, index)
        }
        return rules.count > 1 ? rules.indices.sorted { rank($0) < rank($1) }.map { rules[$0] } : rules
    }

    /// The rules of `piko rules` win in the order of `precedes`. The endpoint's `rules` from files come last.
    package func preferences(for names: [String], among rules: [Rule], hasDomain: Bool) -> RulePreferences {
        let tenant = OwnerName.tenantName(ofEndpoint: names[0])
        let added = guards.filter { guards in
            guard guards.list.preferences != RulePreferences(), guards.list.applies(toTenant: tenant) else { return false }
            return guards.entries.first?.applies(to: names, hasDomain: hasDomain) == true
        }
        let ranked = added.sorted { Self.precedes($0.entries[0].config.match, $1.entries[0].config.match) }
        let all = ranked.map { $0.list.preferences } + [RulePreferences(Self.ranked(rules).map { $0.config })]
        return all.reduce(RulePreferences()) { $0.falling(backOn: $1) }
    }

    /// An exact name comes first, then the pattern with the most literal characters.
    private static func breadth(of pattern: String) -> (Int, Int) { (pattern.contains("*") ? 1 : 0, -pattern.count(where: { $0 != "*" })) }

    /// The alphabet decides between patterns of one breadth.
    private static func precedes(_ one: String, _ other: String) -> Bool {
        breadth(of: one) == breadth(of: other) ? one.lowercased() < other.lowercased() : breadth(of: one) < breadth(of: other)
    }

    /// An endpoint has only one provider. An added rule remembers the one that it began with.
    private func chooseProvider(namedBy naming: [Rule], otherwise added: [Rule]) -> String? {
        if let named = naming.first(where: { $0.config.hasLogin }) { return named.config.login.provider }
        return added.map { $0.config.login.provider }.first(where: providers.contains) ?? providers.first
    }

    private static func moving(_ rule: Rule, to provider: String?) -> Rule {
        guard rule.config.hasLogin, let provider, provider != rule.config.login.provider else { return rule }
        var config = rule.config
        config.login.provider = provider
        return Rule(config, isOperators: true, isHidden: true, aim: rule.isForOwner ? .owner : .noTenant, source: rule.source)
    }
}
