// What the watches need to know about an endpoint: its agents and its owner.

import PikoBase
import PikoControl
import PikoFeatureSeam
import PikoOwners
import PikoReactor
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
    private let parts: any FeatureParts
    private let owners: any FeatureOwners
    private let claims: any FeatureClaims
    /// The endpoints of the operator's routes. Nil until someone asks after a change.
    private var routed: Set<String>?
    private var withHosts: (endpoints: Set<String>, time: Instant)?
    private var tenants: Set<String> = []
    private var suspended: Set<String> = []
    private var ignored = IgnoredEndpoints()
    private var removed: Set<String> = []

    private static let removedMax = 4_096

    init(_ parts: any FeatureParts, owners: any FeatureOwners, claims: any FeatureClaims) {
        self.claims = claims
        self.parts = parts
        self.owners = owners
    }

    func configurationChanged() {
        routed = nil
        ignored = IgnoredEndpoints(parts.config.events.ignored)
        let all = parts.config.upstream.tenants
        let before = exchange(&tenants, with: Set(all.map(\.id)))
        suspended = Set(all.filter(\.isSuspended).map(\.id))
        if removed.count > Self.removedMax { removed = [] }
        removed.formUnion(before.subtracting(tenants))
        removed = removed.filter { !tenants.contains($0) }
    }

    func presence(of endpoint: String) -> AgentPresence {
        guard nodes(of: endpoint).isEmpty else { return .present }
        return parts.routes.remoteNodes(of: endpoint).first.map { .stranded(node: $0) } ?? .absent
    }

    func nodes(of endpoint: String) -> [String] {
        let others = parts.routes.remoteNodes(of: endpoint).filter { !parts.routes.isUnreachable($0) }
        return parts.routes.hasLocalSession(endpoint) ? others + [parts.nodeID] : others
    }

    func share(of endpoint: String) -> String { EventShare.name(of: owners.names.owner(ofEndpoint: endpoint)) }

    func user(of endpoint: String) -> String? { owners.index.userName(ofEndpoint: endpoint) }

    func lockout(of endpoint: String) -> OutageCause? {
        guard let word = OwnerName.firstWord(of: endpoint) else {
            let tenant = NameSearch.tenant(endpoint)
            return suspended.contains(tenant) ? .suspended : removed.contains(tenant) ? .revoked : nil
        }
        let users = owners.index.users(named: word)
        if users.contains(where: \.isSuspended) { return .suspended }
        // Later, the operator or a fleet may use the name.
        let hasJustEnded = owners.index.tombstones[word].map { $0.time / 1_000 + 120 > StateFolder.now } ?? false
        return users.isEmpty && hasJustEnded ? .revoked : nil
    }

    func isWatchedByWebhook(_ endpoint: String) -> Bool {
        guard lockout(of: endpoint) == nil, !isIgnored(endpoint) else { return false }
        return user(of: endpoint) == nil || parts.config.events.includesUsers || isRouted(endpoint) || hasHost(endpoint)
    }

    private func isRouted(_ endpoint: String) -> Bool {
        let all = routed ?? Set(parts.config.proxy.routes.filter { !$0.plan.answers }.flatMap { [$0.endpointID] + $0.otherEndpoints })
        routed = all
        return all.contains(endpoint)
    }

    /// One review asks for many endpoints.
    private func hasHost(_ endpoint: String) -> Bool {
        if let withHosts, parts.loop.now - withHosts.time < .seconds(1) { return withHosts.endpoints.contains(endpoint) }
        let all = claims.endpointsWithHosts
        withHosts = (all, parts.loop.now)
        return all.contains(endpoint)
    }

    func isIgnored(_ endpoint: String) -> Bool { ignored.contains(endpoint) }
}
