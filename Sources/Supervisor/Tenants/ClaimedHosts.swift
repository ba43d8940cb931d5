// The hosts that tenants' agents have claimed, which a new route in another tenant's file must not take.
//
// They come from the file of leases, because a start reads tenants before it has a node. No agent hears of a claim before that file has it.

import PikoBase
import PikoGossip
import PikoReactor
import PikoServerSettings

/// The stored claims of hosts at one moment.
struct ClaimedHosts {
    let stamp: FileStamp?
    /// The leases that a route for a host or a wildcard would cover.
    private var leases: [String: [Lease]] = [:]

    /// `isPermitted`: whether the lease's tenant may still have it.
    init(_ config: ServerConfig, isPermitted: (Lease) -> Bool) {
        stamp = StateFile.stamp(.leases, config)
        let now = StateFolder.now
        for lease in StateFile.peek(.leases, config).flatMap(LeaseFile.parse)?.leases ?? [] {
            guard case .host(let host) = lease.name, !lease.isReleased, lease.heldUntil > now, isPermitted(lease) else { continue }
            for name in [host, "*." + DomainName.parent(host)] { leases[name, default: []].append(lease) }
        }
    }

    /// Why the tenant can't have a route for the host, or nil.
    func objection(toRoute host: String, of tenant: String) -> String? {
        guard let lease = leases[host]?.first(where: { $0.tenant != tenant }) else { return nil }
        return "routes: tenant \"\(lease.tenant)\" has claimed \"\(lease.name.text)\", so the file applies without that route; "
            + "remove the route, or free the host with piko server release"
    }
}
