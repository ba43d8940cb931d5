// Compares this node's tenants with another node's files, so that no name or host has two owners in a cluster. Does no I/O.

import PikoGossip
import PikoJSON
import PikoOwners
import PikoRecords
import PikoServerSettings
import PikoText

extension RecordKind {
    /// The `TenantOutline`s of a node's files, named "PAGE NODE".
    static let nodeTenants = StoredOwners.filesKind
}

/// Where one other node's files differ from ours. Equal pages are not read.
struct PeerFiles {
    let node: String
    /// Its files that we lack, or have in another version.
    private(set) var different: [String: TenantOutline] = [:]
    /// Our files that it lacks.
    private(set) var missing: Set<String> = []

    static let pages = 0..<64
    /// Follows the ID of a node that has gone. Its files may change meanwhile, so those pages keep names but close no tenant.
    static let awayMark = " away"

    static func page(of tenant: String) -> Int { Int(FNV.hash32(Array(tenant.utf8).span) % UInt32(pages.count)) }

    static func key(page: Int, of node: String) -> RecordKey { RecordKey(.nodeTenants, "\(page) \(node)") }

    static func node(of key: RecordKey) -> String { String(key.name.drop { $0 != " " }.dropFirst()) }

    init(of node: String, in map: RecordMap, own: [Int: [UInt8]]) {
        self.node = node
        for page in Self.pages {
            let bytes = map.value(Self.key(page: page, of: node))
            if bytes == own[page] { continue }
            let ours = Self.outlines(in: own[page])
            // That node suspends the file of an earlier tenant.
            let theirs = Self.outlines(in: bytes).filter { !TenantKeyHistory(of: $0.key, in: map).hasEnded($0.value.keys.first ?? "") }
            for (name, outline) in theirs where ours[name] != outline { different[name] = outline }
            missing.formUnion(ours.keys.filter { theirs[$0] == nil })
        }
    }

    private static func outlines(in page: [UInt8]?) -> [String: TenantOutline] {
        let members = page.flatMap(JSONValue.init(document:))?.allMembers ?? []
        return Dictionary(members.map { ($0.name, TenantOutline(json: $0.value)) }) { $1 }
    }

    /// The tenants in effect here whose visitors would meet another owner there, with the reason. `users` has no tenants.
    func competitors(of tenants: [TenantConfig], _ users: OwnerMap, claims: [Claim], in map: RecordMap) -> [String: String] {
        // That node may have granted a claim before it knew of our file.
        let known = Set(tenants.map(\.id)).subtracting(missing).union(different.keys)
        let claimed = users.adding(missing.isEmpty ? [] : claims.filter { $0.tenant.isEmpty || known.contains($0.tenant) })
        var hosts = users
        for (name, outline) in different { hosts.configured.insert(outline.owner(named: name, withGrants: false)) }
        var reasons: [String: String] = [:]
        for tenant in tenants {
            if hasOther(than: tenant, in: map) {
                reasons[tenant.id] = "a file at node \(node) gives its name to a tenant with other keys"
            } else if tenant.source == .record || missing.contains(tenant.id), let competitor = hosts.competitor(ofHostsOf: Owner(tenant)) {
                // A tenant with a file at both nodes is giving the host up, and must not lose its others meanwhile.
                reasons[tenant.id] = "a file at node \(node) gives one of its hosts to \(competitor.phrase)"
            } else if missing.contains(tenant.id), let competitor = claimed.competitor(ofHostsOf: Owner(tenant)) {
                reasons[tenant.id] = "node \(node) lacks its file, and \(competitor.phrase) has claimed one of its hosts"
            }
        }
        return reasons
    }

    /// Whether the file of that name is another tenant's. A key may be rotated or replaced node by node.
    func hasOther(than tenant: TenantConfig, in map: RecordMap) -> Bool {
        guard let theirs = different[tenant.id]?.keys else { return false }
        let ours = TenantIdentities.allKeys(of: tenant)
        if ours.contains(where: theirs.contains) { return false }
        return tenant.source == .record || !(ours + theirs).contains(where: TenantKeyHistory(of: tenant.id, in: map).wasReplaced)
    }
}
