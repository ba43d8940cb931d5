// Ports that serve only private networks, because nothing guards them and the operator has named no address for them.

import PikoBase
import PikoConfig

extension ServerConfig {
    /// Whether gossip from public addresses is ignored. Without a key, anyone who is heard can join and receive requests.
    package var ignoresPublicGossip: Bool {
        let gossip = cluster.gossip
        let hasKey = !gossip.secretKeys.isEmpty || !gossip.secretKeyFiles.isEmpty
        return !hasKey && cluster.join.isEmpty && !Self.namesHost(gossip.bindAddress, gossip.advertiseAddress)
    }

    /// Whether the admin port refuses `/status` and `/api` to public addresses, except to members and admin keys.
    package var hidesStatusFromPublic: Bool {
        openPorts.contains { $0.kind == .admin } && !Self.namesHost(admin.bindAddress, admin.advertiseAddress)
    }

    private static func namesHost(_ bound: BindAddress, _ advertised: AdvertiseAddress) -> Bool {
        [bound.host, advertised.host].contains { !["", "0.0.0.0", "::"].contains($0) }
    }
}
