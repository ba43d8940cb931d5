// Ports that serve only private networks, because nothing guards them and the operator has named no address for them.

import PikoBase
import PikoConfig

/// What a configuration keeps from public addresses.
package enum PrivatePorts {
    /// Whether gossip from public addresses is ignored. Without a key, anyone who is heard can join and receive requests.
    package static func includeGossip(_ config: ServerConfig) -> Bool {
        let gossip = config.cluster.gossip
        let hasKey = !gossip.secretKeys.isEmpty || !gossip.secretKeyFiles.isEmpty
        return !hasKey && config.cluster.join.isEmpty && !namesHost(gossip.bindAddress, gossip.advertiseAddress)
    }

    /// Whether the admin port refuses `/status` and `/api` to public addresses, except to members and admin keys.
    package static func includeAdmin(_ config: ServerConfig) -> Bool {
        config.openPorts.contains { $0.kind == .admin } && !namesHost(config.admin.bindAddress, config.admin.advertiseAddress)
    }

    private static func namesHost(_ bound: BindAddress, _ advertised: AdvertiseAddress) -> Bool {
        [bound.host, advertised.host].contains { !["", "0.0.0.0", "::"].contains($0) }
    }
}
