// What workers are told about a lease. Pure.

import PikoBase
import PikoControl
import PikoGossip
import PikoOwners

extension ClaimPolicy {
    /// Where workers send the traffic for a lease, or nil if the lease has no say. A host that its owner may no longer use leads to
    /// nobody: without an entry, its first label would select someone else's endpoint.
    func target(of lease: Lease) -> String? {
        guard let reason = objection(to: lease.name, of: lease.endpoint.text, isNew: false) else { return lease.endpoint.text }
        return reason == .tenant && !lease.name.isPort ? LeaseUpdate.nobody : nil
    }
}
