// Fits the settings of a backup to the machine that restores it. Pure.

import PikoConfig
import PikoNodeState
import PikoReactor

/// A node's own settings. No port gets a wider address than it had, unless the operator names one.
struct RestoredSettings {
    private(set) var values: SettingValues
    private(set) var warnings: [String] = []
    /// Nil if the backup's address stays.
    private(set) var origin: NodeAddress.Origin?

    private static let gossipKey = "cluster.gossip.bind_addr"
    private static let advertisedKeys = ["cluster.gossip", "proxy", "upstream", "admin"].map { $0 + ".advertise_addr" }

    /// `address`: the value of `--address`, or empty. `overridden`: the keys that flags set.
    init(_ saved: SettingValues, shared: SettingValues, nodeID: String, address: String, overridden: Set<String>, machine: [SocketAddress])
        throws(ConfigError)
    {
        values = saved.removing(Self.advertisedKeys + ["cluster.node_id", "cluster.node_id_prefix", "server.control_socket"])
        // All other nodes may be lost.
        values.texts["cluster.abort_if_join_fails"] = ["false"]
        if !overridden.contains("cluster.node_id_prefix") { values.texts["cluster.node_id"] = [nodeID] }
        var moved: (from: String, to: String)?
        let old = SocketAddress(text: saved[Self.gossipKey])
        let own = old.flatMap { old in old.isLoopback || machine.contains { $0.host == old.host } ? old : nil }
        let isMember = saved["cluster.gossip.secret_key_files"] == StoredSettings.clusterKeyName && !overridden.contains(Self.gossipKey)
        if !address.isEmpty || isMember && own != nil, var usual = own ?? machine.first(where: { !$0.isLoopback }) ?? machine.first {
            usual.port = old?.port ?? JoinCommand.usualPort
            let new = try NodeAddress(address, usual: usual, machine: machine)
            let chosen = new.settings(nodeID: nodeID, proxy: shared.merging(saved)["proxy.bind_addr"])
            values = values.merging(chosen.filter { $0.hasSuffix("_addr") })
            if !address.isEmpty { origin = new.origin }
            if let old, !old.isLoopback || new.bound.isLoopback {
                moved = (old.host, new.bound.isIPv4 ? new.bound.host : "[\(new.bound.host)]")
            }
        }
        for key in values.texts.keys.sorted() where key.hasSuffix(".bind_addr") && !overridden.contains(key) {
            let text = values[key]
            guard let colon = text.lastIndex(of: ":"), let bound = SocketAddress(text: "\(text[..<colon]):1"), !bound.isUnspecified else {
                continue
            }
            if let moved, moved.from == bound.host {
                values.texts[key] = [moved.to + text[colon...]]
            } else if bound.isLoopback || machine.contains(where: { $0.host == bound.host }) {
                continue
            } else if key == Self.gossipKey, isMember {
                // The node finds its address when it starts.
                origin = .routed
            } else if key.hasPrefix("proxy.ports.") {
                // No flag can set a key in a list.
                values.texts[key] = ["127.0.0.1\(text[colon...])"]
                warnings.append("\(key) was \(text), and is now on loopback; correct it in \(StoredSettings.nodeName) and reload")
            } else {
                let flag = key == Self.gossipKey ? "address IP" : "\(key.dropLast("_addr".count))-addr IP\(text[colon...])"
                throw ConfigError("\(key): the backup has \(text), which is not an address of this machine; name one with --\(flag)")
            }
        }
        if !values["acme.dns.hook"].isEmpty { warnings.append("renewals need the program \(values["acme.dns.hook"]); install it here") }
    }
}
