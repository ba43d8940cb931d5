// Where other nodes reach a node, and the settings that follow from it.

package import PikoConfig
package import PikoReactor

/// A node's gossip address.
package struct NodeAddress: Equatable, Sendable {
    /// Who chose the address that the node listens on. A state folder may lack the note.
    package enum Origin: String, Sendable {
        case named
        /// Each start asks the routing table again.
        case routed

        package static let fileName = "address-origin"
        package var bytes: [UInt8] { Array("\(rawValue)\n".utf8) }
    }

    package let origin: Origin
    /// What the other nodes connect to.
    package let advertised: SocketAddress
    /// What the node listens on. It differs behind NAT.
    package let bound: SocketAddress

    /// `text`: the value of `--address`, or empty. `usual`: the machine's likeliest address, with the gossip port.
    package init(_ text: String, usual: SocketAddress, machine: [SocketAddress]) throws(ConfigError) {
        guard let address = text.isEmpty ? usual : SocketAddress(address: text, port: usual.port) ?? SocketAddress(text: text),
            !address.isUnspecified, address.port != 0
        else { throw ConfigError("--address: \"\(text)\" is not this machine's IP address (for example 10.0.0.1 or 10.0.0.1:8003)") }
        advertised = address
        var local = address.isLoopback || machine.contains { $0.host == address.host } ? address : usual
        local.port = address.port
        bound = local
        origin = !text.isEmpty && local == address ? .named : .routed
    }

    /// This machine's address on the way to the first peer that it has a route to. Asking the kernel sends no packet.
    package static func routed(towards peers: [SocketAddress]) -> SocketAddress? {
        peers.compactMap { SocketAddress.source(towards: $0) }.first.flatMap { SocketAddress(address: "\($0)", port: 0) }
    }

    /// Addresses that are reserved for documentation match no other route.
    package static var ofDefaultRoute: SocketAddress? {
        routed(towards: ["198.51.100.1", "2001:db8::1"].compactMap { SocketAddress(address: $0, port: 9) })
    }

    /// The stored settings of a cluster's member. `proxy`: its `proxy.bind_addr`.
    package func settings(nodeID: String, proxy: String) -> SettingValues {
        var values = SettingValues([
            "cluster.node_id": [nodeID], "cluster.gossip.bind_addr": [bound.description], "cluster.abort_if_join_fails": ["false"],
            "cluster.gossip.secret_key_files": [StoredSettings.clusterKeyName],
        ])
        if advertised != bound { values.texts["cluster.gossip.advertise_addr"] = [advertised.description] }
        // A proxy port that listens on another address advertises that one.
        if ["", "0.0.0.0", "::", SharedKeys.ownHost, bound.host].contains((try? BindAddress(settingText: proxy))?.host ?? "") {
            values.texts["proxy.advertise_addr"] = [advertised.hostInURL]
        }
        return values
    }
}
