// A rule of `piko rules`, and its text in a record.

import PikoConfig

/// A guard, and how it applies.
package struct AddedRule: Equatable, Sendable {
    package var rule: EndpointRule
    package var options: Set<GuardList.Option>

    package init(_ rule: EndpointRule, options: Set<GuardList.Option> = []) {
        self.rule = rule
        self.options = options
    }

    package init(stored text: String) {
        let pairs = text.split(separator: "&").map(String.init)
        options = Set(pairs.compactMap(GuardList.Option.init(rawValue:)))
        rule = GuardList.entry(pairs.filter { GuardList.Option(rawValue: $0) == nil }.joined(separator: "&"))
    }

    /// A node that can't read a rule's options closes the endpoints that it matches.
    package var storedText: String {
        ([rule.settingText] + options.map(\.rawValue).sorted()).joined(separator: "&")
    }

    package var list: GuardList { GuardList([rule], from: .rule, options: options) }
}
