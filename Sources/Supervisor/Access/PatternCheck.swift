// A pattern is compared with endpoints' names. One that spells a host, an alias or a tenant would match nothing. Does no I/O.

import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoServerSettings

/// Judges the new patterns of rules and of reach. A pattern for an offline endpoint passes, unless it is such a name.
struct PatternCheck {
    let config: ServerConfig
    /// With the claimed hosts.
    let names: () -> OwnerMap
    let aliases: AliasIndex
    let claimant: (_ host: String) -> String?
    let isConnected: (EndpointPattern) -> Bool

    /// The first mistaken pattern that `former` lacks. `tenant`: the owner of the list, unless it is the operator's.
    func mistake(in rules: [EndpointRule], after former: [EndpointRule], of tenant: TenantConfig?) -> (index: Int, text: String)? {
        let known = Set(former.map(\.match))
        for (index, rule) in rules.enumerated() where !known.contains(rule.match) {
            if let text = mistake(in: rule.match, of: tenant) { return (index, text) }
        }
        return nil
    }

    /// What the pattern names, and the right one.
    func mistake(in pattern: String, of tenant: TenantConfig? = nil) -> String? {
        let found = asHost(pattern, of: tenant) ?? asOtherName(pattern, of: tenant)
        guard let found, !isConnected(EndpointPattern(Self.whole(pattern, of: tenant))) else { return nil }
        return found
    }

    private static func whole(_ pattern: String, of tenant: TenantConfig?) -> String { tenant.map { "\($0.id)/\(pattern)" } ?? pattern }

    private func asHost(_ pattern: String, of tenant: TenantConfig?) -> String? {
        guard pattern.contains(".") else { return nil }
        if let endpoint = HostPatterns(config, tenant: tenant).endpoint(meantBy: pattern) {
            return HostPatterns.advice(for: pattern, endpoint: endpoint)
        }
        guard IngressEndpoint(pattern) == nil, let host = DomainName.normalised(NameSearch.ownName(pattern)) else { return nil }
        // A tenant learns no endpoint of another owner.
        guard let owner = names().place(of: host).owner, tenant == nil || owner.tenant == tenant?.id else { return nil }
        guard let endpoint = claimant(host) else {
            return "\"\(pattern)\" is a host, but a pattern takes an endpoint's name; find it with piko explain \(host)"
        }
        if EndpointPattern(Self.whole(pattern, of: tenant)).matches(endpoint) { return nil }
        return HostPatterns.advice(for: pattern, endpoint: tenant == nil ? endpoint : NameSearch.ownName(endpoint))
    }

    private func asOtherName(_ pattern: String, of tenant: TenantConfig?) -> String? {
        let whole = Self.whole(pattern, of: tenant)
        guard let (kind, right) = meaning(of: whole) else { return nil }
        // A user or fleet may have an offline endpoint of that name.
        if NameSearch.tenant(whole).isEmpty, names().owner(ofEndpoint: whole.lowercased()) != .operator { return nil }
        let advice = tenant == nil ? right : NameSearch.ownName(right)
        return "\"\(pattern)\" is \(kind), but a pattern takes an endpoint's name; use \"\(advice)\""
    }

    private func meaning(of whole: String) -> (kind: String, pattern: String)? {
        let name = NameSearch.ownName(whole).lowercased()
        let namedTenant = NameSearch.tenant(whole)
        if namedTenant.isEmpty, let tenant = config.upstream.tenants.first(where: { $0.id.lowercased() == name }) {
            return ("a tenant", "\(tenant.id)/*")
        }
        // A pattern without a tenant, or with "*", also covers tenants' devices.
        let coversAll = namedTenant.isEmpty || namedTenant == "*"
        let tenants = coversAll ? Set(aliases.aliases.keys.map(NameSearch.tenant)).sorted() : [namedTenant]
        for tenant in tenants {
            if let real = aliases.realName(of: tenant.isEmpty ? name : "\(tenant)/\(name)") { return ("an alias", real) }
        }
        return nil
    }
}
