// Compares two versions of the settings, so that no guard goes away in silence.

import PikoBase
import PikoConfig
import PikoText

/// Finds the endpoints that more visitors may reach after a change.
public enum LostGuards {
    /// The patterns whose guard is removed, loosened, or gets a new exception.
    public static func patterns(from old: [EndpointRule], to new: [EndpointRule]) -> [String] {
        if old == new { return [] }
        if new.addsUp { return Set(old.flatMap { patterns(losing: $0, in: new) } + patterns(openedBy: new, after: old)).sorted() }
        // An entry without a guard is no exception.
        let old = old.filter(\.isGuard)
        let entries = new.filter(\.isGuard).map { (rule: $0, pattern: EndpointPattern($0.match)) }
        var lost: Set<String> = []
        for (index, former) in old.enumerated() {
            let guarded = EndpointPattern(former.match)
            let last = entries.firstIndex { replaces($0.pattern, guarded) }
            guard let last, keeps(entries[last].rule, former) else {
                lost.insert(former.match)
                continue
            }
            for (rule, pattern) in entries[..<last] where pattern.mayOverlap(guarded) && !keeps(rule, former) {
                let wasException = former.addsUp ? former.except.contains(rule.match) : old[..<index].contains { $0.match == rule.match }
                if !wasException { lost.insert(guarded.covers(pattern) ? rule.match : former.match) }
            }
        }
        return lost.sorted()
    }

    /// For a list that adds up. The former rule counts as if it had applied wherever it matched.
    private static func patterns(losing former: EndpointRule, in new: [EndpointRule]) -> [String] {
        let guarded = EndpointPattern(former.match)
        let heirs = covering(former, in: new)
        return former.singleGuards.flatMap { single -> [String] in
            let exceptions = heirs.filter { keeps($0, single) }.map { heir in
                heir.except.filter { !former.except.contains($0) && EndpointPattern($0).mayOverlap(guarded) }
            }
            return exceptions.min { $0.count < $1.count } ?? [former.match]
        }
    }

    /// The rules that newly waive a token, or allow an origin.
    private static func patterns(openedBy new: [EndpointRule], after old: [EndpointRule]) -> [String] {
        let opening = new.filter { rule in
            guard rule.waivesToken || !rule.corsOrigins.isEmpty else { return false }
            // A pattern without a tenant may have allowed a tenant nothing.
            let formers = covering(rule, in: old).filter {
                Set($0.except).isSubset(of: rule.except) && $0.match.contains("/") == rule.match.contains("/")
            }
            if rule.waivesToken, !formers.contains(where: \.waivesToken) { return true }
            // The origins of an endpoint's first guard take nothing from an earlier one.
            let pattern = EndpointPattern(rule.match)
            if rule.isGuard, !old.contains(where: { $0.isGuard && EndpointPattern($0.match).mayOverlap(pattern) }) { return false }
            return !Set(rule.corsOrigins).isSubset(of: formers.flatMap(\.corsOrigins))
        }
        return opening.map(\.match)
    }

    /// The entries that match all endpoints of the rule.
    static func covering(_ rule: EndpointRule, in list: [EndpointRule]) -> [EndpointRule] {
        let pattern = EndpointPattern(rule.match)
        return list.filter { replaces(EndpointPattern($0.match), pattern) }
    }

    /// Whether an entry with the pattern applies to all endpoints of a former one.
    static func replaces(_ pattern: EndpointPattern, _ former: EndpointPattern) -> Bool {
        pattern.covers(former) && (former.namesTenant || !pattern.namesTenant)
    }

    /// The entries of `endpoints` that are looser than a later guard of their endpoints.
    static func exemptions(in rules: [EndpointRule]) -> [EndpointRule] {
        if rules.addsUp { return [] }
        let patterns = rules.map { EndpointPattern($0.match) }
        let guards = rules.indices.filter { rules[$0].isGuard }
        let exempting = rules.indices.filter { index in
            let later = guards.filter { $0 > index && (patterns[index].namesTenant || !patterns[$0].namesTenant) }
            return later.contains { patterns[index].mayOverlap(patterns[$0]) && !keeps(rules[index], rules[$0]) }
        }
        return exempting.map { rules[$0] }
    }

    /// Like `patterns`, for the guards outside the operator's rules. Each pattern comes with its key.
    public static func others(from old: ServerConfig, to new: ServerConfig) -> [String] {
        let (before, after) = (old.proxy, new.proxy)
        let losses: KeyValuePairs = [
            "proxy.access": !keeps(.init(after.entrance), .init(before.entrance)),
            "proxy.auth": before.auth.isEnabled && !after.auth.isEnabled,
            "proxy.public_http": before.auth.isEnabled && !before.visitors.isHTTPPublic && after.visitors.isHTTPPublic,
            "proxy.refuse_http_to_tcp": before.visitors.refusesOtherKinds && !after.visitors.refusesOtherKinds,
            "proxy.tls.client_cas": !before.tls.clientAuthorities.isEmpty && after.tls.clientAuthorities.isEmpty,
            "upstream.access": !keeps(.init(new.upstream.entrance), .init(old.upstream.entrance)),
        ]
        return losses.filter(\.value).map { "* (\($0.key))" } + ofPorts(from: before.ports, to: after.ports)
            + ofTenants(from: old.upstream.tenants, to: new.upstream.tenants)
    }

    private static func ofPorts(from old: [TCPPortConfig], to new: [TCPPortConfig]) -> [String] {
        new.compactMap { port in
            let isLoosened = old.contains { former in
                guard former.isUDP == port.isUDP, former.address.numbers.overlaps(port.address.numbers) else { return false }
                if !former.tls.clientAuthorities.isEmpty, port.tls.clientAuthorities.isEmpty { return true }
                if former.route == .sni, former.tenants != .all, port.tenants == .all { return true }
                return !keeps(.init(port.entrance), .init(former.entrance))
            }
            return isLoosened ? "\(port.endpointID.isEmpty ? "*" : port.endpointID) (port \(port.address.numbers.lowerBound))" : nil
        }
    }

    public static func ofTenants(from old: [TenantConfig], to new: [TenantConfig]) -> [String] {
        if new.isEmpty { return [] }
        let formers = Dictionary(old.map { ($0.id, $0) }) { first, _ in first }
        return new.flatMap { tenant -> [String] in
            guard let former = formers[tenant.id] else { return [] }
            let isLoosened = tenant.isPublic && !former.isPublic || !keeps(tenant.proxyAccess, former.proxyAccess)
            return (isLoosened ? ["*"] : patterns(from: former.endpoints, to: tenant.endpoints)).map { "\(tenant.id)/\($0)" }
        }
    }

    /// Whether the rule refuses everybody whom the former one refused.
    static func keeps(_ rule: EndpointRule, _ former: EndpointRule) -> Bool {
        if former.requiresToken, !rule.requiresToken { return false }
        if former.requiresToken, !former.acceptsUsers, rule.acceptsUsers { return false }
        if former.isGuard, !rule.exceptPaths.allSatisfy(former.excepts(pathPattern:)) { return false }
        if former.hasLogin || former.hasJWT, !keepsLoginOrJWT(rule, former) { return false }
        if former.hasForwardAuth, rule.forwardAuth != former.forwardAuth { return false }
        return keeps(rule.access, former.access)
    }

    /// In one rule, either admits a visitor.
    private static func keepsLoginOrJWT(_ rule: EndpointRule, _ former: EndpointRule) -> Bool {
        if rule.hasLogin, !keeps(rule.login, former.login) { return false }
        return rule.hasJWT ? keeps(rule.jwt, former.jwt) : rule.hasLogin
    }

    private static func keeps(_ jwt: EndpointRule.JWT, _ former: EndpointRule.JWT) -> Bool {
        guard jwt.issuer == former.issuer, jwt.audience == former.audience else { return false }
        let admitted = former.subjects.map { Glob($0.utf8) }
        return Set(jwt.subjects).subtracting(former.subjects).allSatisfy { subject in admitted.contains { $0.covers(Glob(subject.utf8)) } }
    }

    private static func keeps(_ lists: TenantConfig.AccessLists, _ former: TenantConfig.AccessLists) -> Bool {
        guard covers(lists.deny, former.deny) else { return false }
        return former.allow.isEmpty || !lists.allow.isEmpty && covers(former.allow, lists.allow)
    }

    private static func keeps(_ login: EndpointRule.Login, _ former: EndpointRule.Login) -> Bool {
        let lists: [KeyPath<EndpointRule.Login, [String]>] = [\.people.domains, \.groups, \.publicPaths]
        guard login.provider == former.provider else { return false }
        guard lists.allSatisfy({ Set(login[keyPath: $0]).isSubset(of: former[keyPath: $0]) }) else { return false }
        let added = Set(login.people.emails).subtracting(former.people.emails)
        return added.allSatisfy { former.people.admits(email: $0, domain: EmailList.domain(of: $0) ?? "") }
    }

    /// Whether each of the inner blocks lies within an outer one.
    static func covers(_ outer: [String], _ inner: [String]) -> Bool {
        let others = Set(inner).subtracting(outer)
        if others.isEmpty { return true }
        let blocks = outer.compactMap { AddressBlock(masking: $0) }
        return others.allSatisfy { text in
            guard let block = AddressBlock(masking: text) else { return false }
            return blocks.contains { $0.contains(block) }
        }
    }
}

extension EndpointRule {
    /// Each of its guards as a rule of its own, because a guard may move from one rule to another.
    var singleGuards: [EndpointRule] {
        var empty = EndpointRule()
        empty.exceptPaths = exceptPaths
        var singles = [EndpointRule](repeating: empty, count: 5)
        singles[0].login = login
        singles[0].jwt = jwt
        singles[1].forwardAuth = forwardAuth
        singles[2].access.deny = access.deny
        if !(access.allow.contains("0.0.0.0/0") && access.allow.contains("::/0")) { singles[3].access.allow = access.allow }
        singles[4].token = token
        return singles.filter(\.isGuard)
    }
}
