// The gossip core's settings, from the server's configuration.

import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoGossip
import PikoNodeState
import PikoReactor
import PikoServerSettings

extension GossipConfiguration {
    /// Nobody can join a server that has this key.
    private static let keyOfNobody = Random.bytes(ControlLimits.keyBytes)

    init(_ config: ServerConfig) {
        self.init()
        clusterID = config.cluster.id
        keys = config.isAlone ? [Self.keyOfNobody] : config.cluster.gossip.keyBytes
        interval = config.cluster.gossip.interval
        packetBytesMax = config.cluster.gossip.packetBytesMax
    }
}

extension ServerConfig {
    /// Whether `invite-node` or `join` made this server a node, judged by the files that they leave.
    var hasStoredClusterKey: Bool {
        let names = [StoredSettings.clusterKeyName, StoredSettings.nodeName]
        return !stateFolder.isEmpty && names.allSatisfy { !FileAccess.isMissing("\(stateFolder)/\($0)") }
    }
}
