// What the routing table answers to a worker's lookup. Pure.

import PikoBase
import PikoConfig
import PikoControl

/// Who has an endpoint, or which endpoints a search finds (Control/NameSearch.swift).
struct RouteAnswer {
    let lookup: String
    let version: UInt64
    let entries: [RouteEntry]
    /// Other nodes matter even with a session here: they take what its agent can't serve.
    let remote: [RemoteEntry]
    let lostFor: Duration?
    let wasLostInDrain: Bool

    /// `reconnectWait`: a search also finds endpoints whose last agent left within this time.
    init(to lookup: String, from routes: RoutingTable, reconnectWait: ReconnectWait, now: Instant) {
        self.lookup = lookup
        if let name = NameSearch.searched(lookup) {
            version = routes.lastVersion
            entries = []
            remote = routes.search(name, lostWithin: reconnectWait.usual, afterDrain: reconnectWait.afterDrain, now: now)
            lostFor = nil
            wasLostInDrain = false
            return
        }
        let local = routes.lookup(lookup)
        version = local.version
        entries = local.entries
        remote = routes.remote.lookup(lookup)
        let isServed = !remote.isEmpty || local.entries.contains { $0.tunnels > 0 }
        lostFor = isServed ? nil : routes.lostFor(lookup, now: now)
        wasLostInDrain = lostFor != nil && routes.wasLostInDrain(lookup)
    }

    /// Whether the endpoint has a session here, or at a node that is not unreachable.
    func isServed(reachableBy nodes: RemoteRoutes) -> Bool {
        if entries.contains(where: { $0.tunnels > 0 }) { return true }
        return remote.contains { nodes.node($0.node)?.status != .unreachable }
    }

    /// Whether the worker may cache the answer, or let requests wait because of it.
    var isKnown: Bool { !entries.isEmpty || !remote.isEmpty || lostFor != nil }

    var message: ControlMessage {
        let milliseconds = lostFor.map { UInt32(clamping: $0.clampedNanoseconds / 1_000_000) }
        return .routes(endpoint: lookup, version: version, lostFor: milliseconds, entries: entries, remote: remote)
    }
}
