// Endpoints by names that are not exactly theirs.

import PikoBase
import PikoControl

extension RoutingTable {
    /// The endpoints that have this name when neither the case of letters nor, for a name without a tenant, the tenant counts. `name` is
    /// in small letters. Each with the number of its listeners in the cluster; 0: the last one left within `time`, or left a draining
    /// node within `afterDrain`.
    func search(_ name: String, lostWithin time: Duration, afterDrain: Duration = .zero, now: Instant) -> [RemoteEntry] {
        let names = Set(([name] + similar.endpoints(name) + remote.similar.endpoints(name)).map { ExactName($0) })
        let found = names.compactMap { endpoint -> RemoteEntry? in
            // Data connections that an agent left behind don't count.
            let sessions = lookup(endpoint.text).entries.reduce(0) { $0 &+ $1.tunnels }
            let listeners = sessions &+ remote.listeners(of: endpoint.text)
            if listeners == 0 {
                let wait = wasLostInDrain(endpoint.text) ? afterDrain : time
                guard let lost = lostFor(endpoint.text, now: now), lost < wait else { return nil }
            }
            return RemoteEntry(node: endpoint.text, listeners: listeners)
        }
        return Array(found.sorted { NameSearch.isPreferred($0.node, to: $1.node) }.prefix(ControlLimits.remotesMax))
    }
}
