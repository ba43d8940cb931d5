// Finds a joined node's address at its start. The result goes into `node.yaml`, so that reloads and commands see the same address.

import PikoConfig
import PikoFeatureSeam
import PikoNodeState
import PikoReactor
import PikoRecords
import PikoTelemetry

enum OwnAddress {
    /// The address of a node that has no peer yet. A container bridge has a private address too, but not the default route.
    static var usual: SocketAddress? { NodeAddress.ofDefaultRoute ?? AdvertisedAddresses.best(SocketAddress.ofMachine) }

    static func refresh(_ stored: inout StoredSettings) throws(ConfigError) -> AddressMove? {
        guard stored.hasClusterKey, stored.given[AddressMove.key].isEmpty else { return nil }
        let noted = try? FileContents.readFile("\(stored.folder)/\(NodeAddress.Origin.fileName)", bytesMax: 64)
        let origin = [NodeAddress.Origin.named, .routed].first { $0.bytes == noted }
        let members = MemberRecord.all(in: RecordStore.peek(stored.folder, kinds: [.node])).filter {
            $0.id != stored.own["cluster.node_id"]
        }
        let peers = members.map(\.gossipAddress) + (stored.own.texts["cluster.join"] ?? [])
        let network = AddressMove.Network(
            addresses: SocketAddress.ofMachine, towardsPeers: NodeAddress.routed(towards: peers.compactMap { SocketAddress(text: $0) }),
            usual: usual)
        guard let move = try AddressMove(node: stored.node, shared: stored.shared, origin: origin, network: network) else { return nil }
        stored.node = move.settings
        return move
    }

    static func save(_ move: AddressMove, in folder: String) throws(ConfigError) {
        let files = [StoredSettings.nodeName: move.settings.yaml, NodeAddress.Origin.fileName: NodeAddress.Origin.routed.bytes]
        _ = try FolderChange(writing: files, in: folder)
    }

    static func report(_ move: AddressMove?, _ log: Logger) {
        guard let move else { return }
        log.warn(.cluster, "this node has a new address") {
            $0.field("old_addr", move.old.description)
            $0.field("gossip_addr", move.new.description)
            $0.field("hint", "check DNS, and the other nodes' firewalls")
        }
    }
}
