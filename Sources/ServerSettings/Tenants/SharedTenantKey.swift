// Finds tenants that accept each other's tokens, because they share a key or an identity provider. Pure.

package import PikoConfig

/// Two such tenants. Different audiences or issuers keep their tokens apart.
package struct SharedTenantKey {
    package let tenant: TenantConfig
    /// Where `tenant` has the key: "auth" or "proxy_auth".
    package let section: String
    package let other: TenantConfig

    /// The tokens of one key. Nil stands for every audience or issuer, and an empty text for a tenant that names none.
    private struct Scope: Hashable {
        let key: String
        let audience: String?
        let issuer: String?
    }

    package var message: String {
        "\"\(tenant.id)\" and \"\(other.id)\" use the same key, so tokens for one work for the other; give each its own key or audience"
    }

    package var isStored: Bool { tenant.source == .record || other.source == .record }

    /// Each section that accepts the tokens of an earlier tenant, with the place of its tenant in the list.
    package static func all(in tenants: [TenantConfig]) -> [(index: Int, pair: SharedTenantKey)] {
        var holders: [Scope: Int] = Dictionary(minimumCapacity: 8 * tenants.count)
        var found: [(index: Int, pair: SharedTenantKey)] = []
        for (index, tenant) in tenants.enumerated() {
            for (section, auth) in sections(of: tenant) {
                guard let other = rivals(of: auth).compactMap({ holders[$0] }).min() else { continue }
                found.append((index, SharedTenantKey(tenant: tenant, section: section, other: tenants[other])))
            }
            for scope in scopes(of: tenant.auth) + scopes(of: tenant.proxyAuth) where holders[scope] == nil { holders[scope] = index }
        }
        return found
    }

    /// A pair that did not exist before the tenant's change. `tenants` may include the tenant itself.
    package static func brought(by tenant: TenantConfig, replacing former: TenantConfig?, among tenants: [TenantConfig]) -> SharedTenantKey?
    {
        let formerSections = former.map(sections) ?? []
        for (section, auth) in sections(of: tenant) {
            let formerAuth = formerSections.first { $0.name == section }?.auth ?? AuthConfig()
            if auth == formerAuth { continue }
            let keys = Set(keyTexts(of: auth))
            let formerKeys = Set(keyTexts(of: formerAuth))
            func isNew(with other: AuthConfig) -> Bool {
                let shared = keyTexts(of: other).filter(keys.contains)
                guard !shared.isEmpty, !areApart(auth, other) else { return false }
                return areApart(formerAuth, other) || !formerKeys.isSuperset(of: shared)
            }
            let other = tenants.first { $0.id != tenant.id && (isNew(with: $0.auth) || isNew(with: $0.proxyAuth)) }
            if let other { return SharedTenantKey(tenant: tenant, section: section, other: other) }
        }
        return nil
    }

    /// Throws if a change of `upstream.tenants` brings a pair. `config` has only the tenants of that list, and `former` all.
    package static func check(_ config: ServerConfig, after former: ServerConfig) throws(ConfigError) {
        let all = config.upstream.tenants + former.upstream.tenants.filter { $0.isFromFile || $0.source == .record }
        for (index, tenant) in config.upstream.tenants.enumerated() {
            let before = former.upstream.tenants.first { $0.id == tenant.id }
            guard let pair = brought(by: tenant, replacing: before, among: all) else { continue }
            throw ConfigError("upstream.tenants.\(index).\(pair.section): \(pair.message)")
        }
    }

    private static func sections(of tenant: TenantConfig) -> [(name: String, auth: AuthConfig)] {
        [("auth", tenant.auth), ("proxy_auth", tenant.proxyAuth)]
    }

    private static func keyTexts(of auth: AuthConfig) -> [String] { (auth.mainKeys + auth.extraSecrets).filter { !$0.isEmpty } }

    private static func areApart(_ one: AuthConfig, _ other: AuthConfig) -> Bool {
        func differ(_ mine: String, _ theirs: String) -> Bool { !mine.isEmpty && !theirs.isEmpty && mine != theirs }
        return differ(one.audience, other.audience) || differ(one.issuer, other.issuer)
    }

    /// `scopes` and `rivals` meet unless the two are apart. So thousands of tenants with one signer need no comparison in pairs.
    private static func scopes(of auth: AuthConfig) -> [Scope] {
        combine(auth, audiences: [auth.audience, nil], issuers: [auth.issuer, nil])
    }

    private static func rivals(of auth: AuthConfig) -> [Scope] {
        func alike(_ value: String) -> [String?] { value.isEmpty ? [nil] : [value, ""] }
        return combine(auth, audiences: alike(auth.audience), issuers: alike(auth.issuer))
    }

    private static func combine(_ auth: AuthConfig, audiences: [String?], issuers: [String?]) -> [Scope] {
        var scopes: [Scope] = []
        for key in keyTexts(of: auth) {
            for audience in audiences { scopes += issuers.map { Scope(key: key, audience: audience, issuer: $0) } }
        }
        return scopes
    }
}
