// Where other nodes reach a node, and the settings that follow from it. Pure.

package import PikoConfig
package import PikoReactor

/// A node's gossip address.
package struct NodeAddress: Equatable, Sendable {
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
            values.texts["proxy.advertise_addr"] = [advertised.isIPv4 ? advertised.host : "[\(advertised.host)]"]
        }
        return values
    }
}
