// A file replaces whole lists, and a tenant's file all of its settings. This finds the guards that go only because the file lacks them.

import PikoBase
import PikoConfig

/// What a file drops by leaving it out. Another value, `null` and `public: true` are written on purpose, so they don't count.
public enum OmittedGuards {
    private struct Omission {
        /// A `null` for this key, or for a section above it, removes the guard on purpose.
        let key: String
        let phrase: String
    }

    /// For the server's settings, apart from its rules. `isNull`: whether the file writes `null` for a key.
    public static func phrases(from old: ServerConfig, to new: ServerConfig, isNull: (String) -> Bool) -> [String] {
        var found = ofPorts(from: old.proxy.ports, to: new.proxy.ports)
        found += ofTenants(from: old, to: new)
        found += ofFleet(from: old.fleet, to: new.fleet)
        found += ofLists(from: .init(old.proxy.entrance), to: .init(new.proxy.entrance), section: "proxy.access")
        found += ofLists(from: .init(old.upstream.entrance), to: .init(new.upstream.entrance), section: "upstream.access")
        return found.filter { !isNull($0.key) }.map(\.phrase)
    }

    /// For one tenant's settings.
    public static func phrases(from old: TenantConfig, to new: TenantConfig, isNull: (String) -> Bool) -> [String] {
        var found = ofLists(from: old.access, to: new.access, section: "access")
        found += ofLists(from: old.proxyAccess, to: new.proxyAccess, section: "proxy_access")
        if !isNull(RuleKey.rules) {
            found += phrases(from: old.endpoints, to: new.endpoints).map { Omission(key: RuleKey.endpoints, phrase: $0) }
        }
        if old.proxyAuth.isEnabled, !new.proxyAuth.isEnabled, !new.isPublic {
            found.append(Omission(key: "proxy_auth", phrase: "proxy_auth"))
        }
        return found.filter { !isNull($0.key) }.map(\.phrase)
    }

    /// For a list of rules. In `endpoints` only the first match applies, so a new entry above a guard can leave it out too.
    public static func phrases(from old: [EndpointRule], to new: [EndpointRule]) -> [String] {
        if old == new { return [] }
        if new.addsUp {
            return old.flatMap { former in
                keys(of: former, missingIn: LostGuards.covering(former, in: new)).map { "\($0) of \"\(former.match)\"" }
            }
        }
        let entries = new.filter(\.isGuard).map { (rule: $0, pattern: EndpointPattern($0.match)) }
        return old.enumerated().flatMap { index, former -> [String] in
            let guarded = EndpointPattern(former.match)
            let name = "\"\(former.match)\""
            guard let last = entries.firstIndex(where: { LostGuards.replaces($0.pattern, guarded) }) else {
                return keys(of: former, missingIn: []).map { "\($0) of \(name)" }
            }
            var found = keys(of: former, missingIn: [entries[last].rule]).map { "\($0) of \(name)" }
            for (rule, pattern) in entries[..<last] where pattern.mayOverlap(guarded) && rule.guardLevel >= former.guardLevel {
                let wasException = former.addsUp ? former.except.contains(rule.match) : old[..<index].contains { $0.match == rule.match }
                let isWrittenException = rule.access.allow.contains { $0.hasSuffix("/0") }
                if wasException || isWrittenException { continue }
                found += keys(of: former, missingIn: [rule]).map { "\($0) of \(name) in the earlier entry \"\(rule.match)\"" }
            }
            return found
        }
    }

    private static func keys(of former: EndpointRule, missingIn rules: [EndpointRule]) -> [String] {
        let kept = rules.flatMap(guardKeys)
        let missing = guardKeys(of: former).filter { !kept.contains($0) }
        return admitsEveryone(former.access) ? missing.filter { $0 != "access.allow" } : missing
    }

    private static func guardKeys(of rule: EndpointRule) -> [String] {
        let keys: KeyValuePairs = [
            "token": rule.requiresToken,
            "login": rule.hasLogin,
            "jwt": rule.hasJWT,
            "forward_auth": rule.hasForwardAuth,
            "access.allow": !rule.access.allow.isEmpty,
            "access.deny": !rule.access.deny.isEmpty,
        ]
        return keys.filter(\.value).map(\.key)
    }

    private static func admitsEveryone(_ lists: TenantConfig.AccessLists) -> Bool { LostGuards.covers(lists.allow, ["0.0.0.0/0", "::/0"]) }

    private static func ofLists(from old: TenantConfig.AccessLists, to new: TenantConfig.AccessLists, section: String) -> [Omission] {
        var keys: [String] = []
        if !old.allow.isEmpty, new.allow.isEmpty, !admitsEveryone(old) { keys.append("\(section).allow") }
        if !old.deny.isEmpty, new.deny.isEmpty { keys.append("\(section).deny") }
        return keys.map { Omission(key: $0, phrase: $0) }
    }

    /// A port that the list leaves out is closed, so only those that stay can lose a guard.
    private static func ofPorts(from old: [TCPPortConfig], to new: [TCPPortConfig]) -> [Omission] {
        var found: [Omission] = []
        for port in new {
            for former in old where former.isUDP == port.isUDP && former.address.numbers.overlaps(port.address.numbers) {
                // Another address of the machine may have the same number with other guards.
                if former.address != port.address, new.contains(former) { continue }
                var keys = ofLists(from: .init(former.entrance), to: .init(port.entrance), section: "access").map(\.key)
                if !former.tls.clientAuthorities.isEmpty, port.tls.clientAuthorities.isEmpty { keys.append("tls.client_cas") }
                found += keys.map { Omission(key: "proxy.ports", phrase: "\($0) of port \(port.address.numbers.lowerBound)") }
            }
        }
        return found
    }

    private static func ofTenants(from old: ServerConfig, to new: ServerConfig) -> [Omission] {
        let key = "upstream.tenants"
        let formers = old.upstream.tenants.filter { $0.source == .file && !$0.isFromFile }
        if formers.isEmpty { return [] }
        if !new.upstream.hasFileTenants, !new.upstream.auth.isEnabled, !new.fleet.isEnabled {
            return [Omission(key: key, phrase: "the last tenant, without which agents need no token")]
        }
        let successors = Dictionary(new.upstream.tenants.map { ($0.id, $0) }) { first, _ in first }
        return formers.flatMap { former -> [Omission] in
            guard let tenant = successors[former.id] else { return [] }
            return phrases(from: former, to: tenant) { _ in false }.map { Omission(key: key, phrase: "\($0) of tenant \(tenant.id)") }
        }
    }

    /// A rotation ends by dropping a key that no longer signs.
    private static func ofFleet(from old: FleetConfig, to new: FleetConfig) -> [Omission] {
        guard let signing = old.keys.first, !new.keys.contains(signing) else { return [] }
        let isInline = old.keys.count > old.keyFiles.count
        return [Omission(key: isInline ? "fleet.key" : "fleet.key_file", phrase: "the fleet's signing key, which enrolled devices need")]
    }
}
