// Fits a joined node's stored settings to the address that its machine has now. Pure.

package import PikoConfig
package import PikoReactor

/// A change of a node's own address at its start.
package struct AddressMove: Sendable {
    /// What the kernel says.
    package struct Network {
        let addresses: [SocketAddress]
        let towardsPeers: SocketAddress?
        /// The likeliest address of a node that has no route to a peer.
        let usual: SocketAddress?

        package init(addresses: [SocketAddress], towardsPeers: SocketAddress?, usual: SocketAddress?) {
            self.addresses = addresses
            self.towardsPeers = towardsPeers
            self.usual = usual
        }
    }

    package static let key = "cluster.gossip.bind_addr"

    package let old: SocketAddress
    package let new: SocketAddress
    /// The new contents of `node.yaml`.
    package let settings: SettingValues
    private let formerSettings: SettingValues

    /// Nil if the address stays. Use it only for a node with a cluster key.
    package init?(node: SettingValues, shared: SettingValues, origin: NodeAddress.Origin?, network: Network) throws(ConfigError) {
        guard origin != .named, let old = SocketAddress(text: node[Self.key]), !old.isLoopback, !old.isUnspecified else { return nil }
        let isPresent = network.addresses.contains { $0.host == old.host }
        if isPresent, origin == nil { return nil }
        guard var new = network.towardsPeers ?? (isPresent ? nil : network.usual), !new.isLoopback, new.host != old.host else { return nil }
        new.port = old.port

        let followers = node.texts.keys.filter { $0 != Self.key && node[$0].hasPrefix(old.hostInURL + ":") && $0.hasSuffix("_addr") }
        let sharedFollowers = shared.texts.keys.filter { $0.hasSuffix(".bind_addr") && shared[$0].hasPrefix(SharedKeys.ownHost) }
        // A private address may be all that guards another port.
        if old.isPrivate, !new.isPrivate, let port = (followers + sharedFollowers).min() {
            if isPresent { return nil }
            throw ConfigError(
                """
                \(Self.key): this machine no longer has \(old.host), and \(port) would move to the public address \(new.host); \
                bring the address back, or write the new one into \(StoredSettings.nodeName) in the state folder
                """)
        }

        var settings = node
        for key in followers + [Self.key] { settings.texts[key] = [new.hostInURL + node[key].dropFirst(old.hostInURL.count)] }
        let advertisedKey = "proxy.advertise_addr"
        if ["", old.hostInURL].contains(node[advertisedKey]) {
            let address = try NodeAddress("", usual: new, machine: [new])
            settings.texts[advertisedKey] =
                address.settings(nodeID: "", proxy: shared.merging(settings)["proxy.bind_addr"]).texts[advertisedKey]
        }
        self.old = old
        self.new = new
        self.settings = settings
        formerSettings = node
    }

    /// Whether `node.yaml` is still as it was before the move.
    package func isMissing(from node: SettingValues) -> Bool { node.texts == formerSettings.texts }
}
