// Ties a claim to one tenant of its name. A node that is cut off grants claims to a tenant that may have been replaced. Pure.

import PikoAuthentication
import PikoGossip
import PikoRecords
import PikoServerSettings

/// A tag is a digest of a stored tenant's ID, or of the keys in a tenant's file.
struct TenantClaimTags {
    let stored: TenantRecords
    let map: RecordMap

    static func tag(of id: String) -> UInt32 { UInt32(truncatingIfNeeded: TokenDigest.subject(Array(id.utf8))) }

    static func marking(_ claim: Claim, in config: ServerConfig) -> Claim {
        let name = claim.tenant
        guard !name.isEmpty, let tenant = config.upstream.tenants.first(where: { $0.id == name }) else { return claim }
        var tagged = claim
        tagged.tenantTag = tag(of: tenant.source == .file ? tenant.keysDigest : tenant.ownerID)
        return tagged
    }

    /// Whether its tenant has ended, or has lost the name to an older one. An unknown tag may be that of a new tenant.
    func hasEnded(_ claim: Claim) -> Bool {
        let name = claim.tenant
        if name.isEmpty { return false }
        if stored.endedTags[name]?.contains(claim.tenantTag) == true { return true }
        let others = stored.losers(named: name) + RemovedFiles(of: name, in: map).endedKeys
        return others.contains { Self.tag(of: $0) == claim.tenantTag }
    }
}
