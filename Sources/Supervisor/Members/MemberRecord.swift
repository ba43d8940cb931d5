// What the cluster remembers of a node that has a lasting state folder. Pure.

import PikoBase
import PikoGossip
import PikoJSON
import PikoRecords

/// The record's name is the node's ID.
struct MemberRecord: Equatable {
    let id: String
    var host = ""
    var gossipAddress = ""
    var proxyAddress = ""
    var version = ""
    var isDrained = false
    /// When it shut down in order, in seconds since 1970.
    var stopped: UInt64?

    var key: RecordKey { RecordKey(.node, id) }

    var change: RecordChange {
        let json = JSONValue(fields: [
            "host": .string(host), "gossip_addr": .string(gossipAddress), "proxy_addr": .string(proxyAddress), "version": .string(version),
            "drained": .bool(isDrained), "stopped": .count(stopped),
        ])
        return .set(key, json.documentBytes)
    }

    /// How messages name the machine.
    var machine: String { VisibleText.escaping(host.isEmpty ? gossipAddress : "\(host) at \(gossipAddress)") }

    /// Whether this node is the other one with a new disk: a reinstalled machine, or a replaced pod whose name begins its ID.
    /// `idPrefix` is empty unless this node's ID is generated.
    func replaces(_ other: MemberRecord, idPrefix: String = "") -> Bool {
        guard !host.isEmpty, host == other.host else { return false }
        return gossipAddress == other.gossipAddress || idPrefix.hasPrefix(host) && other.id.hasPrefix(idPrefix)
    }

    /// Sorted by ID.
    static func all(in map: RecordMap) -> [MemberRecord] { map.records(of: .node).compactMap { MemberRecord($0) }.sorted { $0.id < $1.id } }
}

extension MemberRecord {
    init?(_ record: Record) {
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
    init(_ node: GossipNode, host: String) {
        self.init(id: node.id, host: host, gossipAddress: node.address.text, proxyAddress: node.proxyAddress, version: node.version)
    }
}
