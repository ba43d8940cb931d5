// The configuration of a node as a member of a cluster: who it is, whom it joins, how nodes talk to each other, and when it
// sends agents to other nodes.

public import PikoConfig

extension ServerConfig {
    /// The node as a member of a cluster.
    public struct Cluster: Equatable, Sendable {
        /// Empty: chosen at start.
        public var nodeID = ""
        /// In front of an identifier that is chosen at start.
        public var nodeIDPrefix = ""
        /// Nodes of other clusters are not listened to.
        public var id = ""
        /// Addresses, or names that may stand for many, each with a port or without.
        public var join: [String] = []
        public var joinTimeout = Duration.seconds(60)
        public var readyTimeout = ReadyTimeout()
        public var abortsIfJoinFails = true
        public var gossip = Gossip()

        public init() {}

        /// The same node with those settings of another configuration that can change while it runs.
        public func reloaded(with new: Cluster) -> Cluster {
            var cluster = self
            cluster.join = new.join
            cluster.joinTimeout = new.joinTimeout
            cluster.readyTimeout = new.readyTimeout
            cluster.abortsIfJoinFails = new.abortsIfJoinFails
            cluster.gossip.secretKeys = new.gossip.secretKeys
            cluster.gossip.secretKeyFiles = new.gossip.secretKeyFiles
            return cluster
        }

        /// The addresses to join, each with its port; `port` is for those that name none.
        public func joinAddresses(defaultPort port: UInt16) -> [BindAddress] {
            join.compactMap { AddressText.split($0, defaultPort: port) }.map { BindAddress(host: $0.host, port: $0.port) }
        }
    }

    /// How nodes talk to each other.
    public struct Gossip: Equatable, Sendable {
        public var bindAddress = BindAddress(host: "", port: 8003)
        public var advertiseAddress = AdvertiseAddress()
        public var interval = Duration.milliseconds(100)
        /// With its headers, such a packet fits IPv6's smallest MTU, and so any usual VPN.
        public var packetBytesMax = 1_200
        /// The first one signs, all verify. Those of `secretKeyFiles` come after those that are written here.
        public var secretKeys: [String] = []
        public var secretKeyFiles: [String] = []

        /// The keys as bytes: those that are written, and then, to verify with, what the same keys are at nodes where they were saved
        /// otherwise. A stored key may include a byte-order mark and blanks, so a node signs with the key as it is written.
        public var keyBytes: [[UInt8]] {
            let plain = secretKeys.map(ClusterRule.plainKey)
            var keys: [String] = []
            for key in secretKeys + plain + plain.map({ ClusterRule.mark + $0 })
            where keys.count < ClusterRule.keysMax && !keys.contains(key) && ClusterRule.secretKey(key) == nil { keys.append(key) }
            return keys.map { Array($0.utf8) }
        }

        public init() {}
    }

    /// When a node sends agents to other nodes.
    public struct Rebalance: Equatable, Sendable {
        /// How much more than the mean a node may have, as a part of the mean; zero: the node never sends any away.
        public var threshold = 0.0
        /// The part of the node's tunnels that it sends away in a second.
        public var shedRate = 0.005
        /// A node with fewer tunnels sends none away.
        public var tunnelsMin = 50

        public init() {}
    }
}

extension ServerConfig.Cluster {
    static let settings: [Setting<ServerConfig.Cluster>] =
        [
            Setting(
                "node_id", \.nodeID, traits: .needsRestart, check: ClusterRule.nodeID,
                "The node's unique name in the cluster. By default, each start picks seven random letters and digits."),
            Setting(
                "node_id_prefix", \.nodeIDPrefix, traits: .needsRestart, check: ClusterRule.nodeIDPrefix,
                "A prefix for the random node name. Ignored if cluster.node_id is set."),
            Setting(
                "id", \.id, traits: .needsRestart, check: ClusterRule.clusterID,
                "The cluster's name. Nodes with a different cluster name, or none, are ignored."),
            Setting(
                "join", list: \.join, placeholder: "HOST[:PORT]", check: ClusterRule.joinAddress,
                """
                The nodes to join: addresses, or a DNS name that resolves to all of them. Names are resolved regularly, so a split \
                cluster can rejoin. The default port is the one in cluster.gossip.bind_addr.
                """),
            Setting(
                "join_timeout", \.joinTimeout, check: Rule.positive,
                "How long to keep trying to reach a node in cluster.join at startup."),
            Setting(
                "ready_timeout", \.readyTimeout,
                """
                How long a starting node waits for cluster.join before it serves anyway. auto is 5s, but a node with a state folder, a \
                cluster key and no records waits until it has a member's records, or until every address has answered.
                """),
            Setting(
                "abort_if_join_fails", \.abortsIfJoinFails,
                "Exit if no node in cluster.join is reached in time. If false, the server runs alone and keeps trying."),
        ]
        + Setting.group("gossip", \.gossip, ServerConfig.Gossip.settings)
}

extension ServerConfig.Gossip {
    static let settings: [Setting<ServerConfig.Gossip>] = [
        Setting(
            "bind_addr", \.bindAddress, traits: .needsRestart,
            "The address to listen on for gossip from other nodes (UDP and TCP). Omit the host to listen on all IPv4 and IPv6 addresses."),
        Setting("advertise_addr", \.advertiseAddress, traits: .needsRestart, AdvertiseAddress.help("cluster.gossip.bind_addr")),
        Setting(
            "interval", \.interval, traits: .needsRestart, check: ClusterRule.interval,
            "The time between gossip rounds."),
        Setting(
            "max_packet_size", \.packetBytesMax, traits: .needsRestart, check: Rule.within(512...65_000),
            "The maximum size of a UDP packet in bytes. Larger messages use TCP."),
        Setting(
            "secret_keys", list: \.secretKeys, placeholder: "KEY", keepsBlanks: true, check: ClusterRule.secretKey, isSecret: true, isGuard: true,
            """
            The cluster's shared keys, at least 16 bytes each. Only nodes with one of these keys are trusted. The first key signs \
            and all keys verify, so you can rotate keys node by node (docs/cluster-by-hand.md). Other local users can see flags, \
            so prefer the configuration file or secret_key_files.
            """),
        Setting(
            "secret_key_files", list: \.secretKeyFiles, placeholder: "FILE", traits: .file, isGuard: true,
            """
            Files with one key each, read at startup and on reload. These keys follow those in secret_keys. Surrounding whitespace \
            is ignored.
            """),
    ]

    /// Puts the keys of the files behind the others.
    mutating func readKeys<Failure: Error>(
        _ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]
    ) throws(ConfigError) {
        for path in secretKeyFiles {
            let bytes: [UInt8]
            do throws(Failure) {
                bytes = try read(path, SecretFile.bytesMax)
            } catch {
                throw ConfigError("cluster.gossip.secret_key_files: \(error)")
            }
            guard let text = SecretFile.text(bytes) else {
                throw ConfigError("cluster.gossip.secret_key_files: \(path): is not text; save it as UTF-8")
            }
            if let refusal = ClusterRule.secretKey(text) {
                throw ConfigError("cluster.gossip.secret_key_files: \(path): the key \(refusal)")
            }
            let isMarked = bytes.starts(with: ClusterRule.mark.utf8)
            secretKeys.append(isMarked ? ClusterRule.mark + text : text)
        }
    }
}

extension ServerConfig.Rebalance {
    static let settings: [Setting<ServerConfig.Rebalance>] = [
        Setting(
            "threshold", \.threshold, check: Rule.within(0...1_000),
            """
            Move agents away from a node that has this much more than the average: 0.2 means 20 % more. 0 turns this off.
            """),
        Setting(
            "shed_rate", \.shedRate, check: Rule.within(0...1),
            "The fraction of its agents that an overloaded node moves away per second."),
        Setting(
            "min_conns", \.tunnelsMin, check: Rule.within(0...10_000_000),
            "Don't move agents away from a node that has fewer than this many."),
    ]
}

/// Rules of the values above: what is wrong, or nil.
package enum ClusterRule {
    static let keyBytesMin = 16
    static let keyBytesMax = 256
    static let keysMax = 16
    /// The byte-order mark that some editors put at the beginning of a file.
    static let mark = "\u{FEFF}"

    /// The key without the mark and blanks around it.
    static func plainKey(_ key: String) -> String { trimmed(key.hasPrefix(mark) ? String(key.dropFirst()) : key) }

    /// A node's name goes into paths, headers and labels.
    @Sendable package static func nodeID(_ text: String) -> String? {
        if text.utf8.count > 128 { return "is longer than 128 bytes" }
        if text == "local" { return "is reserved: it refers to the node that answers; choose another name" }
        return text.utf8.allSatisfy(AddressText.isPlainNameByte) ? nil : "is not a node's name (letters, digits, - . _)"
    }

    /// A name is a prefix and seven letters.
    @Sendable static func nodeIDPrefix(_ text: String) -> String? {
        text.utf8.count > 121 ? "is longer than 121 bytes (seven letters are added)" : nodeID(text)
    }

    @Sendable static func clusterID(_ text: String) -> String? {
        if text.utf8.count > 64 { return "is longer than 64 bytes" }
        return text.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f } ? nil : "is not a cluster's name (visible ASCII characters)"
    }

    @Sendable static func joinAddress(_ text: String) -> String? {
        guard let (host, port) = AddressText.split(text, defaultPort: 1), AddressText.isHost(host), port > 0 else {
            return "is not an address to join (for example 10.0.0.7, 10.0.0.7:8003 or piko.example.com)"
        }
        return nil
    }

    @Sendable static func interval(_ duration: Duration) -> String? {
        (.milliseconds(10)...(.seconds(60))).contains(duration) ? nil : "is not between 10ms and 1m"
    }

    @Sendable static func secretKey(_ text: String) -> String? {
        if text.utf8.count < keyBytesMin { return "is shorter than \(keyBytesMin) bytes" }
        return text.utf8.count > keyBytesMax ? "is longer than \(keyBytesMax) bytes" : nil
    }
}
