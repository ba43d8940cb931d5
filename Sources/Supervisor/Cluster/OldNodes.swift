// Members of the cluster that know neither routes nor claims. Such a node sends shop.customer.com to anyone's endpoint `shop`.

import PikoConfig
import PikoGossip
import PikoServerSettings
import PikoTelemetry

/// Finds these members, reports them, and keeps new routes out while they are there.
final class OldNodes {
    private let log: Logger
    /// Sorted.
    private(set) var names: [String] = []
    /// When each of them began to endanger a route or claim, in seconds since 1970.
    private var harmfulSince: [String: UInt64] = [:]
    private var heldTenants: [String] = []
    private var hasRules = false

    private var danger: String {
        hasRules
            ? "its version knows no rules for endpoints, so it serves its own agents unprotected; upgrade it or stop it"
            : "its version knows no routes or claims, so it may send their requests to the wrong endpoint; upgrade it or stop it"
    }

    init(log: Logger) { self.log = log }

    /// `isHarmful`: this node has routes or claims.
    func follow(_ members: [GossipNode], isHarmful: Bool, hasRules: Bool = false) {
        let isHarmful = isHarmful || hasRules
        if hasRules, !self.hasRules { harmfulSince = [:] }
        self.hasRules = hasRules
        // A member's version is empty for a moment after it appears.
        let old = members.filter { $0.status != .left && !$0.supports(.claims) }
        names = old.map(\.id).sorted()
        harmfulSince = harmfulSince.filter { isHarmful && names.contains($0.key) }
        for member in old where isHarmful && harmfulSince[member.id] == nil {
            harmfulSince[member.id] = StateFolder.now
            let text: StaticString =
                hasRules ? "a node is too old for this cluster's rules" : "a node is too old for this cluster's routes and claims"
            log.error(.cluster, text) {
                $0.field("other_node", member.id)
                $0.field("version", member.version)
                $0.field("err", danger)
            }
        }
    }

    var problems: [Problem] {
        harmfulSince.sorted { $0.key < $1.key }.map { Problem(.oldNode, .critical, of: .node($0.key), since: $0.value, danger) }
    }

    static func hasRoutes(_ config: ServerConfig) -> Bool {
        !config.proxy.routes.isEmpty || config.upstream.tenants.contains { !$0.routes.isEmpty }
    }

    /// Throws if a reload would add or change a route. Removing routes is always allowed.
    func check(_ new: ServerConfig, after old: ServerConfig) throws(ConfigError) {
        guard !names.isEmpty else { return }
        if Self.adds(new.proxy.routes, to: old.proxy.routes) { throw ConfigError("proxy.routes: \(refusal)") }
        if let (index, _) = Self.tenantsWithNewRoutes(new, old).first {
            throw ConfigError("routes of tenant \"\(new.upstream.tenants[index].id)\": \(refusal)")
        }
    }

    /// Applies the same rule to tenants' files, which need no reload: the rest of each file takes effect. Returns whether routes wait.
    func holdBackRoutes(of new: inout ServerConfig, after old: ServerConfig) -> Bool {
        let waiting: [(index: Int, before: [HostRoute])] = names.isEmpty ? [] : Self.tenantsWithNewRoutes(new, old)
        for (index, before) in waiting {
            let tenant = new.upstream.tenants[index]
            let wanted = Set(tenant.routes.map(\.settingText))
            new.upstream.tenants[index].routes = before.filter { wanted.contains($0.settingText) }
            if heldTenants.contains(tenant.id) { continue }
            log.error(.server, "a tenant's new routes wait") {
                $0.field("tenant-id", tenant.id)
                $0.field("err", refusal)
            }
        }
        heldTenants = waiting.map { new.upstream.tenants[$0.index].id }
        return !waiting.isEmpty
    }

    private var refusal: String {
        "can't be added or changed while a node runs a version without routes and claims; upgrade \(names.prefix(5).joined(separator: ", "))"
    }

    private static func adds(_ new: [HostRoute], to old: [HostRoute]) -> Bool {
        new != old && !Set(new.map(\.settingText)).isSubset(of: old.map(\.settingText))
    }

    private static func tenantsWithNewRoutes(_ new: ServerConfig, _ old: ServerConfig) -> [(index: Int, before: [HostRoute])] {
        let before = Dictionary(old.upstream.tenants.map { ($0.id, $0.routes) }) { first, _ in first }
        return new.upstream.tenants.enumerated().compactMap { index, tenant in
            adds(tenant.routes, to: before[tenant.id] ?? []) ? (index, before[tenant.id] ?? []) : nil
        }
    }
}
