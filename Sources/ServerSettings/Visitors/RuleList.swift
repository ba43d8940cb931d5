// Chooses the entries of one `endpoints` list that apply to an endpoint. Stored lists rely on every detail, so this must never change.

/// The operator's list, or a tenant's.
enum RuleList<Rule: ListedRule> {
    /// For each of the endpoint's whole names: the first entry that matches, and the guards that it hides.
    /// If that entry has no guard or only bans addresses, the next stricter guard that matches applies too.
    /// An entry that is meant for another owner is no exception to the guards that are meant for this one.
    static func entries(of list: [Rule], for names: [String], hasDomain: Bool = false) -> [Rule] {
        let firsts = Set(names.map(EndpointPattern.Name.init).compactMap { name in list.firstIndex { $0.pattern.matches(name) } })
        if firsts.isEmpty { return [] }
        let tenant = OwnerName.tenantName(ofEndpoint: names[0]) ?? ""
        let aims = list.map { $0.pattern.aim(atTenant: tenant, hasDomain: hasDomain && $0.isOperators) }
        var guards: Set<Int> = []
        for least in Set(aims) {
            let candidates = list.indices.filter { aims[$0] >= least }
            for name in names { guards.formUnion(chain(of: candidates, in: list, for: name).filter { list[$0].config.isGuard }) }
        }
        return firsts.union(guards).sorted().map { index in
            let rule = list[index]
            let isFirst = firsts.contains(index)
            if isFirst, aims[index] == .owner { return rule }
            let config = isFirst ? rule.config : rule.config.onlyGuard
            return Rule(
                config, isOperators: rule.isOperators, isHidden: rule.isHidden || !isFirst, aim: aims[index], source: rule.source)
        }
    }

    private static func chain(of candidates: [Int], in list: [Rule], for name: String) -> [Int] {
        var found: [Int] = []
        for index in candidates {
            let rule = list[index]
            guard found.isEmpty || rule.config.isGuard, rule.pattern.matches(name) else { continue }
            if let last = found.last.map({ list[$0] }), last.config.guardLevel >= rule.config.guardLevel {
                if last.pattern.hiddenPart(of: rule.pattern) == nil { continue }
            }
            found.append(index)
        }
        return found
    }
}
