// Remembers which of the operator's routes, ports and header values a removed tenant had, so that no later tenant of its name gets
// them (rule 6 of docs/access.md). A tenant that returns with the same keys is the same tenant. Does no I/O.

import PikoJSON
import PikoRecords
import PikoServerSettings

extension RecordKind {
    /// By the tenant's name.
    static let formerTenant = RecordKind("former-tenant")
}

/// The operator's settings for each tenant, in one configuration.
struct TenantSuccession {
    private var gifts: [String: [String]] = [:]
    /// Only the tenants that have any.
    private var holders: [String: TenantConfig] = [:]

    /// Of one record. A longer list would not fit.
    private static let giftsMax = 1_024

    init(_ config: ServerConfig) {
        if config.server.domain.isEmpty { return }
        gifts = OperatorEndpoints(config).tenantGifts
        if gifts.isEmpty { return }
        for tenant in config.upstream.tenants where gifts[tenant.id] != nil { holders[tenant.id] = tenant }
    }

    /// The records for the step from an earlier configuration to this one.
    func changes(since before: TenantSuccession, in map: RecordMap) -> [RecordChange] {
        before.gifts.keys.compactMap { name in
            let key = RecordKey(.formerTenant, name)
            if let former = before.formerKeys(of: name, in: map) {
                let hasReturned = before.holders[name] == nil && holders[name].map(Self.keys) == former
                return hasReturned || formerKeys(of: name, in: map) == nil ? .delete(key) : nil
            }
            guard let old = before.holders[name], isRemoved(old) else { return nil }
            let left = before.digests(of: name).intersection(digests(of: name)).sorted().prefix(Self.giftsMax)
            let value = JSONValue(fields: ["keys": .string(Self.keys(of: old)), "gifts": JSONValue(strings: Array(left))])
            return left.isEmpty ? nil : .set(key, value.documentBytes)
        }
    }

    func wouldInherit(_ tenant: TenantConfig, in map: RecordMap) -> Bool {
        formerKeys(of: tenant.id, in: map).map { $0 != Self.keys(of: tenant) } ?? false
    }

    /// The tenants that nobody may visit. Nothing can refuse a file, as the API refuses such a tenant.
    func heirs(in map: RecordMap) -> [String] { holders.values.filter { wouldInherit($0, in: map) }.map(\.id).sorted() }

    private func isRemoved(_ old: TenantConfig) -> Bool {
        guard let next = holders[old.id] else { return true }
        // A stored tenant that the file has hidden takes over at once.
        return old.ownerID.isEmpty && !next.ownerID.isEmpty && Self.keys(of: old) != Self.keys(of: next)
    }

    /// Nil unless a setting for a removed tenant of this name is still there.
    private func formerKeys(of name: String, in map: RecordMap) -> String? {
        guard let json = map.value(RecordKey(.formerTenant, name)).flatMap(JSONValue.init(document:)) else { return nil }
        return digests(of: name).isDisjoint(with: json["gifts"]?.allStrings ?? []) ? nil : json.text("keys")
    }

    private func digests(of name: String) -> Set<String> { Set((gifts[name] ?? []).map { JSONValue.string($0).revision }) }

    private static func keys(of tenant: TenantConfig) -> String {
        let auth = tenant.auth
        return JSONValue(strings: [auth.hmacSecretKey, auth.rsaPublicKey, auth.ecdsaPublicKey, auth.jwks.endpoint]).revision
    }
}
