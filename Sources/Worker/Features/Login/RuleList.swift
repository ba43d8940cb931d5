// Chooses the entries of one `endpoints` list that apply to an endpoint.

import PikoConfig
import PikoServerSettings

/// The operator's list, or a tenant's.
enum RuleList {
    /// For each of the endpoint's whole names: the first entry that matches, and the guards that it hides (`RuleMistakes`).
    static func entries(of list: [PreparedRule], for names: [String]) -> [PreparedRule] {
        let chains = names.map { chain(in: list, for: $0) }
        return Set(chains.joined()).sorted().map { index in
            let rule = list[index]
            let isFirst = chains.contains { $0.first == index }
            return isFirst ? rule : PreparedRule(rule.config.onlyGuard, isOperators: rule.isOperators, isHidden: true)
        }
    }

    private static func chain(in list: [PreparedRule], for name: String) -> [Int] {
        var found: [Int] = []
        for (index, rule) in list.enumerated() where (found.isEmpty || rule.config.isGuard) && rule.matches(name: name) {
            if let last = found.last, list[last].pattern.hiddenPart(of: rule.pattern) == nil { continue }
            found.append(index)
        }
        return found
    }
}
