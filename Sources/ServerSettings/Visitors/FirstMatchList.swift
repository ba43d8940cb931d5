// In `endpoints` the first match wins, so an entry silently lifts the limits and header changes of a later one that overlaps it.
//
// A list that is in use may stay as it is. A change must not leave two such entries: `rules` says the same without the trap.

package import PikoConfig

/// Judges one list of `endpoints`. It finds nothing in a list of `rules`.
package struct FirstMatchList {
    private let rules: [EndpointRule]
    private let key: String

    /// `prefix`: the path of the list's owner, such as "upstream.tenants.0.".
    package init(_ rules: [EndpointRule], prefix: String = "") {
        // A longer list is an error of its own, and would take too long.
        self.rules = rules.addsUp || rules.count > EndpointRule.countMax ? [] : rules
        key = prefix + RuleKey.endpoints
    }

    private var overlaps: [(earlier: Int, later: Int)] {
        guard rules.count > 1 else { return [] }
        let patterns = rules.map { EndpointPattern($0.match) }
        return rules.indices.flatMap { later in (0..<later).filter { patterns[$0].mayOverlap(patterns[later]) }.map { ($0, later) } }
    }

    /// The first two entries that overlap, and the cure.
    package var overlap: (key: String, text: String)? {
        guard let (earlier, later) = overlaps.first else { return nil }
        let (first, second) = (rules[earlier].match, rules[later].match)
        let text = """
            "\(first)" and "\(second)" overlap, and only the first match applies; use rules, where all apply, and write an exception as \
            rules: [{match: "\(second)", except: ["\(first)"], ...}] (docs/rules.md)
            """
        return ("\(key).\(earlier)", text)
    }

    /// The same, if the list has changed. For a rollback, any list may replace `rules`.
    package func overlap(after former: [EndpointRule]) -> (key: String, text: String)? { rules == former || former.addsUp ? nil : overlap }

    package func check(after former: [EndpointRule]) throws(ConfigError) {
        if let found = overlap(after: former) { throw ConfigError("\(found.key): \(found.text)") }
    }

    /// The same for the lists of a server's settings. Tenants' files and stored tenants are checked when they change.
    package static func check(_ config: ServerConfig, after former: ServerConfig) throws(ConfigError) {
        try FirstMatchList(config.rules.endpoints).check(after: former.rules.endpoints)
        let formerLists = Dictionary(former.upstream.tenants.map { ($0.id, $0.endpoints) }) { first, _ in first }
        for (index, tenant) in config.upstream.tenants.enumerated() where tenant.source == .file && !tenant.isFromFile {
            try FirstMatchList(tenant.endpoints, prefix: "upstream.tenants.\(index).").check(after: formerLists[tenant.id] ?? [])
        }
    }

    /// The operator's list and those of the tenants.
    package static func all(in config: ServerConfig) -> [FirstMatchList] {
        let tenants = config.upstream.tenants.filter { $0.endpoints.count > 1 }
        return [FirstMatchList(config.rules.endpoints)] + tenants.map { FirstMatchList($0.endpoints, prefix: "upstream.tenants.\($0.id).") }
    }

    /// One line for each entry that lifts a later one's limit or header removal.
    var warnings: [String] {
        var named: Set<Int> = []
        return overlaps.compactMap { earlier, later in
            guard !named.contains(earlier), let lifted = Self.key(of: rules[later], liftedBy: rules[earlier]) else { return nil }
            named.insert(earlier)
            return """
                \(key).\(earlier): "\(rules[earlier].match)" lifts the \(lifted) of "\(rules[later].match)", because only the first \
                match applies; use rules, where all apply (docs/rules.md)
                """
        }
    }

    private static func key(of later: EndpointRule, liftedBy earlier: EndpointRule) -> String? {
        func lifts(_ limit: KeyPath<EndpointRule, Int>) -> Bool {
            later[keyPath: limit] > 0 && !(1...later[keyPath: limit]).contains(earlier[keyPath: limit])
        }
        func lifts(_ headers: KeyPath<EndpointRule, EndpointRule.Headers>) -> Bool {
            func removed(_ rule: EndpointRule) -> Set<String> {
                Set((rule[keyPath: headers].remove + rule[keyPath: headers].setNames).map { $0.lowercased() })
            }
            return !removed(later).isSubset(of: removed(earlier))
        }
        let keys: KeyValuePairs = [
            "max_body_bytes": lifts(\.bodyBytesMax), "max_request_rate": lifts(\.requestRateMax),
            "request_headers": lifts(\.requestHeaders), "response_headers": lifts(\.responseHeaders),
        ]
        return keys.first(where: \.value)?.key
    }
}
