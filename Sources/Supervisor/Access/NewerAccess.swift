// The rules, limits and tenants that version 0.5.0 can't enforce.

import PikoAuthentication
import PikoConfig
import PikoOwners
import PikoServerSettings

/// Finds the uses of `Capability.access`.
final class NewerAccess: NodeFeature {
    private let guards: GuardTable
    private let owners: OwnerTable
    private let tenants: TenantStore

    init(guards: GuardTable, owners: OwnerTable, tenants: TenantStore) {
        self.guards = guards
        self.owners = owners
        self.tenants = tenants
    }

    var capabilityUses: [CapabilityUse] {
        var found: [CapabilityUse] = []
        func add(_ fault: String) { found.append(CapabilityUse(capability: .access, fault: fault)) }

        if let pattern = guards.lists.first(where: { !$0.options.isEmpty })?.entries.first?.match {
            add("closes all endpoints of the rule for \"\(pattern)\"")
        }
        if let user = owners.book.users.values.first(where: { !$0.limits.isEmpty }) {
            add("does not limit the visitors of user \(user.name)")
        }
        if let tenant = tenants.stored.all.first(where: { $0.adoptedFileID != nil }) {
            add("loses the devices and totals of the adopted tenant \(tenant.name)")
        }
        return found
    }
}
