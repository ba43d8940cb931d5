// Compares two versions of a list of rules, so that no guard goes away in silence.

/// Finds the endpoints that more visitors may reach after a change.
public enum LostGuards {
    /// The patterns whose guard is removed, loosened, or gets a new exception.
    public static func patterns(from old: [EndpointRule], to new: [EndpointRule]) -> [String] {
        if old == new { return [] }
        let entries = new.map { (rule: $0, pattern: EndpointPattern($0.match)) }
        var lost: Set<String> = []
        for (index, former) in old.enumerated() where former.isGuard {
            let guarded = EndpointPattern(former.match)
            let last = entries.firstIndex { $0.pattern.covers(guarded) && (guarded.namesTenant || !$0.pattern.namesTenant) }
            guard let last, keeps(entries[last].rule, former) else {
                lost.insert(former.match)
                continue
            }
            for (rule, pattern) in entries[..<last] where pattern.mayOverlap(guarded) && !keeps(rule, former) {
                let wasException = old[..<index].contains { $0.match == rule.match }
                if !wasException { lost.insert(guarded.covers(pattern) ? rule.match : former.match) }
            }
        }
        return lost.sorted()
    }

    /// Whether the rule refuses everybody whom the former one refused.
    private static func keeps(_ rule: EndpointRule, _ former: EndpointRule) -> Bool {
        if former.requiresToken, !rule.requiresToken { return false }
        if former.hasLogin, rule.login != former.login { return false }
        if former.hasForwardAuth, rule.forwardAuth != former.forwardAuth { return false }
        guard Set(former.access.deny).isSubset(of: rule.access.deny) else { return false }
        return former.access.allow.isEmpty || !rule.access.allow.isEmpty && Set(rule.access.allow).isSubset(of: former.access.allow)
    }
}
