// What users' records mean for claims: which ones pass to another endpoint of the same owner, and which ones have lost their owner. Pure.

import PikoAuthentication
import PikoBase
import PikoGossip
import PikoOwners
import PikoServerSettings

/// A claim's holder is its user's ID. Nodes without that record name the digest of the token's `sub` instead.
struct UserClaims {
    let owners: UserIndex

    private func isByName(_ claim: Claim, _ name: String) -> Bool { claim.holder == TokenDigest.subject(Array(name.utf8)) }

    func user(of claim: Claim) -> User? {
        guard let name = OwnerName.firstWord(of: claim.endpoint.text) else { return nil }
        return owners.users[claim.holder] ?? owners.users(named: name).first.flatMap { isByName(claim, name) ? $0 : nil }
    }

    /// Whether an agent with this holder has the same owner as the claim. `subject`: the digest of its `sub`. A token without one may be
    /// shared by strangers.
    func isOwn(_ claim: Claim, holder: UInt64, subject: UInt64?, endpoint: String) -> Bool {
        let tenant = claim.tenant
        guard tenant == Claim.tenant(of: endpoint) else { return false }
        let hasSameSubject = Claim.subject(of: claim.holder, tenant: tenant) == subject.map { Claim.subject(of: $0, tenant: tenant) }
        return hasSameSubject || user(of: claim)?.id == holder
    }

    func hasEnded(_ claim: Claim) -> Bool {
        guard let name = OwnerName.firstWord(of: claim.endpoint.text) else { return false }
        if owners.ended.contains(claim.holder) { return true }
        if let user = owners.users[claim.holder] { return owners.blocker(of: user) != nil }
        return owners.tombstones[name].map { claim.granted <= $0.time && isByName(claim, name) } ?? false
    }
}
