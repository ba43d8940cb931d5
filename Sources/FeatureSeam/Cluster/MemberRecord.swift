// What the cluster remembers of a node that has a lasting state folder. Pure.

import PikoBase
package import PikoGossip
import PikoJSON
package import PikoRecords

/// The record's name is the node's ID.
package struct MemberRecord: Equatable {
    package let id: String
    package var host: String
    package var gossipAddress: String
    package var proxyAddress: String
    package var version: String
    package var isDrained: Bool
    /// When it shut down in order, in seconds since 1970.
    package var stopped: UInt64?

    package init(
        id: String, host: String = "", gossipAddress: String = "", proxyAddress: String = "", version: String = "", isDrained: Bool = false,
        stopped: UInt64? = nil
    ) {
        self.id = id
        self.host = host
        self.gossipAddress = gossipAddress
        self.proxyAddress = proxyAddress
        self.version = version
        self.isDrained = isDrained
        self.stopped = stopped
    }

    package var key: RecordKey { RecordKey(.node, id) }

    package var change: RecordChange {
        let json = JSONValue(fields: [
            "host": .string(host), "gossip_addr": .string(gossipAddress), "proxy_addr": .string(proxyAddress), "version": .string(version),
            "drained": .bool(isDrained), "stopped": .count(stopped),
        ])
        return .set(key, json.documentBytes)
    }

    /// How messages name the machine.
    package var machine: String { VisibleText.escaping(host.isEmpty ? gossipAddress : "\(host) at \(gossipAddress)") }

    /// Whether this node is the other one with a new disk: a reinstalled machine, or a replaced pod whose name begins its ID.
    /// `idPrefix` is empty unless this node's ID is generated.
    package func replaces(_ other: MemberRecord, idPrefix: String = "") -> Bool {
        guard !host.isEmpty, host == other.host else { return false }
        return gossipAddress == other.gossipAddress || idPrefix.hasPrefix(host) && other.id.hasPrefix(idPrefix)
    }

    /// Sorted by ID.
    package static func all(in map: RecordMap) -> [MemberRecord] {
        map.records(of: .node).compactMap { MemberRecord($0) }.sorted { $0.id < $1.id }
    }
}

extension MemberRecord {
    package init?(_ record: Record) {
        guard let json = record.value.flatMap(JSONValue.init(document:)) else { return nil }
        id = record.key.name
        host = json.text("host")
        gossipAddress = json.text("gossip_addr")
        proxyAddress = json.text("proxy_addr")
        version = json.text("version")
        isDrained = json["drained"] == .bool(true)
        stopped = json["stopped"]?.integer == nil ? nil : UInt64(json.number("stopped"))
    }

    /// What gossip knows.
    package init(_ node: GossipNode, host: String) {
        self.init(id: node.id, host: host, gossipAddress: node.address.text, proxyAddress: node.proxyAddress, version: node.version)
    }
}
