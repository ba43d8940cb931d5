// How a user's reach to a tenant is written and stored. The record holds the tenant's ID, so the grant ends with that tenant. Pure.

import PikoAuthentication
import PikoConfig

/// The items of `reach` that have a slash.
package enum TenantGrant {
    private static let valuePrefix = "tenant "

    /// The tenant that the item names. Nil without one, and for every tenant.
    package static func tenant(of item: String) -> String? {
        guard let tenant = TenantReach.Grant.parts(of: item)?.tenant, tenant != TenantReach.Grant.everyTenant else { return nil }
        return tenant
    }

    static func isValid(_ item: String) -> Bool {
        guard let name = TenantReach.Grant.parts(of: item)?.name, !name.contains("/") else { return false }
        if let tenant = tenant(of: item), TenantRule.id(tenant) != nil { return false }
        return !name.isEmpty && Grant.reach.normalised(item) != nil
    }

    static func value(tenantID: String) -> [UInt8] { Array((valuePrefix + tenantID).utf8) }

    static func tenantID(in value: [UInt8]) -> String? {
        guard value.starts(with: valuePrefix.utf8) else { return nil }
        return String(decoding: value.dropFirst(valuePrefix.utf8.count), as: UTF8.self)
    }
}
