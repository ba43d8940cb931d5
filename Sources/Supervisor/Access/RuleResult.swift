// What the visitors of a rule's endpoints need once it applies beside all other guards. Does no I/O.

import PikoBase
import PikoDocuments
import PikoServerSettings

/// Asks `Exposure` about a few endpoints of the rule.
struct RuleResult {
    private let rule: EndpointRule
    private let map: AccessMap
    private let entries: [(endpoint: String, easiest: EntryPoint)]

    private static let examplesMax = 16

    /// `map`: with the rule. Endpoints without a tenant come first. An exact name needs no agent.
    init(of added: AddedRule, in map: AccessMap, _ before: AccessReporter.Baseline) {
        let rule = added.rule
        self.rule = rule
        self.map = map
        func firstFew(ofTenants: Bool) -> [String] {
            before.endpoints.filter { $0.utf8.contains(UInt8(ascii: "/")) == ofTenants }.prefix(Self.examplesMax).sorted()
        }
        let connected = firstFew(ofTenants: false) + (added.options.contains(.withoutTenant) ? [] : firstFew(ofTenants: true))
        let isOfflineName = connected.isEmpty && !rule.match.contains("*")
        let examples = isOfflineName ? [rule.match] : connected
        entries = examples.compactMap { name in
            var facts = map.facts(of: name, before.offers)
            if isOfflineName { facts.kind = nil }
            return map.exposure(of: facts).all.easiest.map { (name, $0) }
        }
    }

    /// For the first of them.
    var sentence: String? {
        guard let (endpoint, entry) = entries.first else { return nil }
        return (["\(endpoint):", WayVerdict(entry).summary] + [map.limitsNote(of: endpoint)].compactMap(\.self)).joined(separator: " ")
    }

    /// Set if the rule asks for a login where no browser gets that far.
    var warning: String? {
        guard rule.hasLogin, !rule.requiresToken else { return nil }
        guard let endpoint = entries.first(where: { $0.easiest.guards.needsToken && !$0.easiest.guards.acceptsUsers })?.endpoint else {
            return nil
        }
        return "\(endpoint) also needs a token, which browsers can't send; to accept a user's login in its place, add --token-or-user"
    }
}
