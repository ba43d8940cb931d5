// What users' records mean for leases: which ones pass to another endpoint of the same owner, and which ones have lost their owner. Pure.

import PikoAuthentication
import PikoBase
import PikoGossip
import PikoOwners
import PikoServerSettings

/// A lease's holder is its user's ID. Nodes without that record name the digest of the token's `sub` instead.
struct UserLeases {
    let owners: OwnerBook

    private func isByName(_ lease: Lease, _ name: String) -> Bool { lease.holder == TokenDigest.subject(Array(name.utf8)) }

    func user(of lease: Lease) -> User? {
        guard let name = OwnerName.firstWord(of: lease.endpoint.text) else { return nil }
        return owners.users[lease.holder] ?? owners.users(named: name).first.flatMap { isByName(lease, name) ? $0 : nil }
    }

    /// Whether an agent with this holder has the same owner as the lease. `subject`: the digest of its `sub`. A token without one may be
    /// shared by strangers.
    func isOwn(_ lease: Lease, holder: UInt64, subject: UInt64?, endpoint: String) -> Bool {
        let tenant = lease.tenant
        guard tenant == Lease.tenant(of: endpoint) else { return false }
        let hasSameSubject = Lease.subject(of: lease.holder, tenant: tenant) == subject.map { Lease.subject(of: $0, tenant: tenant) }
        return hasSameSubject || user(of: lease)?.id == holder
    }

    func hasEnded(_ lease: Lease) -> Bool {
        guard let name = OwnerName.firstWord(of: lease.endpoint.text) else { return false }
        if owners.ended.contains(lease.holder) { return true }
        if let user = owners.users[lease.holder] { return owners.blocker(of: user) != nil }
        return owners.endings[name].map { lease.granted <= $0.time && isByName(lease, name) } ?? false
    }
}
