// What the routing table answers to a worker's lookup. Pure.

import PikoBase
import PikoControl

/// Who has an endpoint, or which endpoints a search finds (Control/NameSearch.swift).
struct RouteAnswer {
    let lookup: String
    let version: UInt64
    let entries: [RouteEntry]
    /// Other nodes matter even with a session here: they take what its agent can't serve.
    let remote: [RemoteEntry]
    let lostFor: Duration?

    /// `reconnectWait`: a search also finds endpoints whose last agent left within this time.
    init(to lookup: String, from routes: RoutingTable, reconnectWait: Duration, now: Instant) {
        self.lookup = lookup
        if let name = NameSearch.searched(lookup) {
            version = routes.lastVersion
            entries = []
            remote = routes.search(name, lostWithin: reconnectWait, now: now)
            lostFor = nil
            return
        }
        let local = routes.lookup(lookup)
        version = local.version
        entries = local.entries
        remote = routes.remote.lookup(lookup)
        let isServed = !remote.isEmpty || local.entries.contains { $0.tunnels > 0 }
        lostFor = isServed ? nil : routes.lostFor(lookup, now: now)
    }

    /// Whether the worker may cache the answer, or let requests wait because of it.
    var isKnown: Bool { !entries.isEmpty || !remote.isEmpty || lostFor != nil }

    var message: ControlMessage {
        let milliseconds = lostFor.map { UInt32(clamping: $0.clampedNanoseconds / 1_000_000) }
        return .routes(endpoint: lookup, version: version, lostFor: milliseconds, entries: entries, remote: remote)
    }
}
