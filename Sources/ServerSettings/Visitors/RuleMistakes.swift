// Entries of `endpoints` that are valid by themselves, but don't do what they say: those that an earlier entry hides, and those that
// still hold the mask that `check` prints. Workers apply a hidden guard as well as the entry that hides it (`RuleList`).

public import PikoConfig

/// Finds them in one list of rules.
public struct RuleMistakes {
    private let rules: [EndpointRule]
    private let key: String
    private let hasDomain: Bool

    /// `key`: what messages call the list.
    public init(_ rules: [EndpointRule], key: String, hasDomain: Bool = false) {
        // A longer list is an error of its own, and would take too long.
        self.rules = rules.count > EndpointRule.countMax ? [] : rules
        self.key = key
        self.hasDomain = hasDomain
    }

    /// What `check` and a reload refuse.
    public var errors: [ToleratedError] {
        let masked = rules.indices.filter { rules[$0].hasMaskedHeader }.map { index in
            (index, "sets a header to \(YAML.hiddenSecret), which check prints in place of its value; write the value itself")
        }
        return (hidden(areGuards: true) + masked).map { ToleratedError("\(key).\($0)", "\(key).\($0): \($1)") }
    }

    /// Hidden entries that let nobody in.
    var warnings: [ConfigWarning] { hidden(areGuards: false).map { ConfigWarning(key: "\(key).\($0)", message: $1) } }

    private func hidden(areGuards: Bool) -> [(index: Int, message: String)] {
        guard rules.count > 1 else { return [] }
        let patterns = rules.map { EndpointPattern($0.match) }
        return rules.indices.compactMap { index in
            guard rules[index].isGuard == areGuards, let earlier = hider(of: index, patterns) else { return nil }
            let (own, other) = (rules[index].match, rules[earlier].match)
            let move = "move \"\(own)\" above it" + (rules[earlier].isGuard && !areGuards ? ", and repeat its guard there" : "")
            let advice = patterns[index].covers(patterns[earlier]) ? "merge the two entries" : move
            let subject = areGuards ? "the guard" : "the rule"
            return (index, "the earlier entry \"\(other)\" hides \(subject) of \"\(own)\", because only the first match applies; \(advice)")
        }
    }

    private func hider(of index: Int, _ patterns: [EndpointPattern]) -> Int? {
        patterns[..<index].indices.first { earlier in
            guard let part = patterns[earlier].hiddenPart(of: patterns[index]) else { return false }
            // With a domain, "*/admin" leaves "admin" to the endpoints without a tenant.
            let isTenantForm = patterns[earlier].namesTenant && !patterns[index].namesTenant && patterns[index].covers(patterns[earlier])
            if hasDomain, isTenantForm { return false }
            // A still earlier entry may be an exception for just these names.
            return patterns[earlier].covers(patterns[index]) || !patterns[..<earlier].contains { $0.covers(part) }
        }
    }
}
