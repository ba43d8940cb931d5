// Files a change of a user's reach under each tenant that it concerns. A customer may get that history, so it names no other tenant. Pure.

import PikoAuthentication
import PikoDocuments
import PikoFeatureSeam
import PikoOwners

enum ReachEvents {
    /// Nil stands for a user who does not exist. Reach into every tenant has the subject `*/`.
    static func between(_ before: User?, and after: User?) -> [AuditEntry] {
        guard let name = (after ?? before)?.name else { return [] }
        let old = ends(of: before)
        let new = ends(of: after)
        let granted = new.filter { old[$0.key] != $0.value }.map { item, end in
            (item: item, text: end == .max ? item : "\(item) until \(DateTime(unixSeconds: end).text)")
        }
        let withdrawn = old.keys.filter { new[$0] == nil }.map { (item: $0, text: $0) }
        return entries("reach.grant", "\(name) may reach", granted) + entries("reach.withdraw", "\(name) may no longer reach", withdrawn)
    }

    /// The items with a tenant. One without an end has the largest.
    private static func ends(of user: User?) -> [String: UInt64] {
        var ends: [String: UInt64] = [:]
        for timed in user?.timedReach ?? [] { ends[timed.item] = timed.end }
        for item in user?.reach ?? [] { ends[item] = .max }
        return ends.filter { TenantReach.Grant.parts(of: $0.key) != nil }
    }

    private static func entries(_ action: String, _ start: String, _ items: [(item: String, text: String)]) -> [AuditEntry] {
        let byTenant = Dictionary(grouping: items) { TenantGrant.tenant(of: $0.item) ?? AuditEntry.everyTenant }
        return byTenant.sorted { $0.key < $1.key }.map { tenant, items in
            AuditEntry(action: action, detail: "\(start) \(items.map(\.text).sorted().joined(separator: ", "))", tenant: tenant)
        }
    }
}
