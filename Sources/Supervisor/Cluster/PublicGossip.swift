// Keeps the internet out of a cluster that has no key, and whose operator has not asked for public addresses.

import PikoBase
import PikoGossip
import PikoHelperJobs
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// Applies `PrivatePorts.includeGossip`.
struct PublicGossip {
    /// Packets and connections.
    private(set) var ignored: UInt64 = 0
    private var warning = WarningLimit()

    mutating func admits(_ sender: SocketAddress, _ config: ServerConfig, at now: Instant, log: Logger) -> Bool {
        guard sender.ip.isPublic, PrivatePorts.includeGossip(config) else { return true }
        ignored += 1
        if warning.isDue(now) {
            log.warn(.gossip, "gossip from a public address is ignored, because the cluster has no key") {
                $0.field("gossip_addr", sender.description)
                $0.field("hint", "if that is your node, give all nodes a cluster key, or add its address to cluster.join")
            }
        }
        return false
    }

    /// Refuses settings with which the node would stop hearing one of its members.
    static func checkMembers(_ others: [GossipNode], _ config: ServerConfig) throws(StateError) {
        guard PrivatePorts.includeGossip(config) else { return }
        for other in others where other.status != .left && SocketAddress(text: other.address.text)?.ip.isPublic == true {
            throw StateError(
                """
                node \(other.id) has a public address, which a node without a cluster key ignores; \
                add \(other.address.text) to cluster.join, and reload first
                """)
        }
    }
}
