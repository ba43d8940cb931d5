// Ports that serve only private networks, because nothing guards them and the operator has named no address for them.

import PikoBase
import PikoConfig

/// What a configuration keeps from public addresses.
package enum PrivatePorts {
    /// The public addresses whose gossip a node hears.
    package enum PublicPeers {
        case nobody
        /// Those of `cluster.join`, and those of members.
        case known
        case anyone
    }

    /// Without a key, anyone who is heard can join. Its agents then get requests without passing the guard of this node's upstream port.
    package static func publicPeers(_ config: ServerConfig) -> PublicPeers {
        let gossip = config.cluster.gossip
        if !gossip.secretKeys.isEmpty || !gossip.secretKeyFiles.isEmpty { return .anyone }
        if config.cluster.join.isEmpty, !namesHost(gossip.bindAddress, gossip.advertiseAddress) { return .nobody }
        let guardsAgents = PortSettings.table(config).contains { $0.kind == .upstream && config.isProtected($0) }
        return guardsAgents ? .known : .anyone
    }

    /// Whether the admin port refuses `/status` and `/api` to public addresses, except to members and admin keys.
    package static func includeAdmin(_ config: ServerConfig) -> Bool {
        config.openPorts.contains { $0.kind == .admin } && !namesHost(config.admin.bindAddress, config.admin.advertiseAddress)
    }

    private static func namesHost(_ bound: BindAddress, _ advertised: AdvertiseAddress) -> Bool {
        [bound.host, advertised.host].contains { !["", "0.0.0.0", "::"].contains($0) }
    }
}
