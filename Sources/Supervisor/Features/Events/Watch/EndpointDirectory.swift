// What the watches need to know about an endpoint: its agents and its owner.

import PikoControl
import PikoFeatureSeam
import PikoOwners
import PikoServerSettings

/// Where an endpoint's agents are.
enum AgentPresence: Equatable {
    case present, absent
    /// Only this unreachable node has any.
    case stranded(node: String)
}

protocol EndpointDirectory: AnyObject {
    func presence(of endpoint: String) -> AgentPresence
    /// The reachable nodes that have its agents.
    func nodes(of endpoint: String) -> [String]
    func share(of endpoint: String) -> String
    /// Whether its owner is suspended or has ended.
    func lockout(of endpoint: String) -> OutageCause?
    /// Whether its outages make messages.
    func isWatchedByWebhook(_ endpoint: String) -> Bool
    /// Whether `events.ignore` names it.
    func isIgnored(_ endpoint: String) -> Bool
}

/// Reads the node's routes and owners.
final class NodeEndpointDirectory: EndpointDirectory {
    private let lifecycle: Lifecycle
    private let registry: Registry
    private let table: OwnerTable
    private var tenants: Set<String> = []
    private var suspended: Set<String> = []
    private var ignored = IgnoredEndpoints()
    private var removed: Set<String> = []

    private static let removedMax = 4_096

    init(lifecycle: Lifecycle, registry: Registry, table: OwnerTable) {
        self.lifecycle = lifecycle
        self.registry = registry
        self.table = table
    }

    func configurationChanged() {
        ignored = IgnoredEndpoints(lifecycle.setup.config.events.ignored)
        let all = lifecycle.setup.config.upstream.tenants
        let before = exchange(&tenants, with: Set(all.map(\.id)))
        suspended = Set(all.filter(\.isSuspended).map(\.id))
        if removed.count > Self.removedMax { removed = [] }
        removed.formUnion(before.subtracting(tenants))
        removed = removed.filter { !tenants.contains($0) }
    }

    func presence(of endpoint: String) -> AgentPresence {
        guard nodes(of: endpoint).isEmpty else { return .present }
        return registry.routes.remote.lookup(endpoint).first.map { .stranded(node: $0.node) } ?? .absent
    }

    func nodes(of endpoint: String) -> [String] {
        let others = registry.routes.remote.lookup(endpoint).map(\.node).filter { registry.routes.remote.node($0)?.status != .unreachable }
        let isHere = registry.routes.lookup(endpoint).entries.contains { $0.tunnels > 0 }
        return isHere ? others + [registry.nodeID] : others
    }

    func share(of endpoint: String) -> String { EventShare.name(of: table.names.owner(ofEndpoint: endpoint)) }

    func user(of endpoint: String) -> String? { table.book.userName(ofEndpoint: endpoint) }

    func lockout(of endpoint: String) -> OutageCause? {
        guard let word = OwnerName.firstWord(of: endpoint) else {
            let tenant = NameSearch.tenant(endpoint)
            return suspended.contains(tenant) ? .suspended : removed.contains(tenant) ? .revoked : nil
        }
        let users = table.book.users(named: word)
        if users.contains(where: \.isSuspended) { return .suspended }
        // Later, the operator or a fleet may use the name.
        let hasJustEnded = table.book.endings[word].map { $0.time / 1_000 + 120 > StateFolder.now } ?? false
        return users.isEmpty && hasJustEnded ? .revoked : nil
    }

    func isWatchedByWebhook(_ endpoint: String) -> Bool {
        guard lockout(of: endpoint) == nil, !isIgnored(endpoint) else { return false }
        return user(of: endpoint) == nil || lifecycle.setup.config.events.includesUsers
    }

    func isIgnored(_ endpoint: String) -> Bool { ignored.contains(endpoint) }
}
