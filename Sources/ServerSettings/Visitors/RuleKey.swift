// The keys `rules` and `endpoints`, of the server and of a tenant. They are one setting: each replaces the other's list.
//
// The list is stored and shared as `endpoints`, and each entry of `rules` has a mark (`EndpointRule.addsUp`).

import PikoConfig

/// The two names of a list of rules.
package enum RuleKey {
    /// All entries that match apply.
    package static let rules = "rules"
    /// The first entry that matches applies.
    package static let endpoints = "endpoints"

    package static let conflict = "endpoints is set too, and each replaces the other; move its entries to rules (docs/rules.md)"

    /// Each key shows the list only if it was written under that key.
    static func settings<Root>(_ property: Property<Root, [EndpointRule]>, rules help: String, endpoints oldHelp: String) -> [Setting<Root>]
    {
        [(rules, help), (endpoints, oldHelp)].map { key, help in
            var list = Setting<[EndpointRule]>(key, items: \.self, help)
            list.refusesNull = true
            list.showsValue = shown
            let read: @Sendable (Root) -> [EndpointRule] = { $0[keyPath: property].key == key ? $0[keyPath: property] : [] }
            return Setting<Root>(lifting: list.restriction, path: "", read: read) {
                (root: inout Root, body: (inout [EndpointRule]) throws(SettingError) -> Void) throws(SettingError) in
                try body(&root[keyPath: property])
                try completeLast(of: &root[keyPath: property], under: key)
            }
        }
    }

    private static func completeLast(of list: inout [EndpointRule], under key: String) throws(SettingError) {
        guard let last = list.indices.last else { return }
        if key == rules { list[last].addsUp = true }
        if list[last].addsUp != list[0].addsUp { throw SettingError("can't stand in one list with the entries before it; use only rules") }
        if !list[last].addsUp, let added = list[last].keyOnlyOfRules {
            throw SettingError("has \(added), which endpoints doesn't take; move the entries to rules (docs/rules.md)")
        }
    }

    /// The other keys may hold a header's value, even with a mistake in their names.
    @Sendable private static func shown(_ text: String) -> String {
        text.split(separator: "&").first { $0.hasPrefix("match=") }.map { "the rule with \($0.prefix(255))" } ?? "the value"
    }
}

extension [EndpointRule] {
    /// Whether it is a list of `rules`.
    public var addsUp: Bool { contains(where: \.addsUp) }

    /// What a file calls it.
    public var key: String { addsUp ? RuleKey.rules : RuleKey.endpoints }

    /// Whether an entry has the key `affinity`.
    public var setAffinity: Bool { contains { $0.affinity != nil } }
}
