// An entry of `endpoints` without a guard is no exception to a later guard: its endpoints get that guard too (`RuleList`).
// The same holds for an entry that only bans addresses.
//
// Its author may have meant an exception. So a list may keep such an entry, but no change may bring one or leave one in.

package import PikoConfig

/// One such entry.
package struct InheritedGuard: Equatable, Sendable {
    /// The entry's path, such as "endpoints.0".
    package let key: String
    package let match: String
    /// The pattern of the later guard.
    package let guardMatch: String

    package static let cure = """
        repeat the guard in that entry, or move the guard above it; to make it public, give it access: {allow: [0.0.0.0/0, "::/0"]}
        """

    package var description: String { "\"\(match)\" admits strangers, but stands before the guard of \"\(guardMatch)\"" }

    /// For a list that is in use.
    package var warning: String { "\(key): \(description), which applies to it as well; \(Self.cure)" }

    /// The entries of one list. `key`: what messages call the list.
    package static func all(in rules: [EndpointRule], key: String, hasDomain: Bool = false) -> [InheritedGuard] {
        // A longer list is an error of its own.
        guard rules.count > 1, rules.count <= EndpointRule.countMax else { return [] }
        let guards = rules.indices.filter { rules[$0].isGuard }.map { (index: $0, pattern: EndpointPattern(rules[$0].match)) }
        return rules.indices.filter { rules[$0].guardLevel != .admitsSome }.compactMap { index in
            let own = EndpointPattern(rules[index].match)
            let stricter = guards.lazy.filter { $0.index > index && rules[$0.index].guardLevel > rules[index].guardLevel }
            let later = stricter.first { looksLikeException(own, to: $0.pattern, hasDomain: hasDomain) }
            return later.map { InheritedGuard(key: "\(key).\(index)", match: rules[index].match, guardMatch: rules[$0.index].match) }
        }
    }

    /// The entries of the operator's list and of the tenants' lists.
    package static func all(in config: ServerConfig) -> [InheritedGuard] {
        all(in: config.rules.endpoints, key: "endpoints", hasDomain: !config.server.domain.isEmpty)
            + config.upstream.tenants.flatMap { all(in: $0.endpoints, key: "upstream.tenants.\($0.id).endpoints") }
    }

    /// Throws if the list has changed, and has such an entry.
    package static func check(_ rules: [EndpointRule], after former: [EndpointRule], key: String, hasDomain: Bool = false)
        throws(ConfigError)
    {
        guard rules != former, let entry = all(in: rules, key: key, hasDomain: hasDomain).first else { return }
        throw ConfigError("\(entry.key): \(entry.description); \(cure)")
    }

    /// The same for the lists of a server's settings. Tenants' files and stored tenants are checked when they change.
    package static func check(_ config: ServerConfig, after former: ServerConfig) throws(ConfigError) {
        try check(config.rules.endpoints, after: former.rules.endpoints, key: "endpoints", hasDomain: !config.server.domain.isEmpty)
        let formerLists = Dictionary(former.upstream.tenants.map { ($0.id, $0.endpoints) }) { first, _ in first }
        for (index, tenant) in config.upstream.tenants.enumerated() where tenant.source == .file && !tenant.isFromFile {
            try check(tenant.endpoints, after: formerLists[tenant.id] ?? [], key: "upstream.tenants.\(index).endpoints")
        }
    }

    private static func looksLikeException(_ own: EndpointPattern, to later: EndpointPattern, hasDomain: Bool) -> Bool {
        // With a domain, a pattern without a tenant means other endpoints.
        if hasDomain, later.namesTenant, !own.namesTenant { return false }
        // `RuleMistakes` reports a guard that the entry hides.
        return own.mayOverlap(later) && own.hiddenPart(of: later) == nil
    }
}
