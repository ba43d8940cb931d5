// What workers are told about a claim. Pure.

import PikoBase
import PikoControl
import PikoGossip
import PikoOwners

extension ClaimPolicy {
    /// Where workers send the traffic for a claim, or nil if the claim has no say. A host that its owner may no longer use leads to
    /// nobody: without an entry, its first label would select someone else's endpoint.
    func target(of claim: Claim) -> String? {
        guard let reason = objection(to: claim.name, of: claim.endpoint.text, isNew: false) else { return claim.endpoint.text }
        return reason == .tenant && !claim.name.isPort ? ClaimUpdate.nobody : nil
    }
}
