// Finds out, before gossip begins, whether another running machine has this node's ID. That happens after a disk was cloned.
//
// Two machines with one ID would displace each other in gossip, and requests for their agents would fail.

import PikoBase
import PikoFeatureSeam
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoText

enum CloneCheck {
    /// The request is an ID. The answer is the address of the live node with that ID, or empty.
    static let service = "member-address"
    static let mark = "-copy-"
    private static let timeMax = Duration.milliseconds(500)
    private static let peersMax = 4

    /// The ID for this run. `address`: this node's advertised gossip address.
    static func freeID(_ config: ServerConfig, address: String, _ store: RecordStore) -> String {
        let id = config.cluster.nodeID
        guard let stored = store.members[id], let secret = try? store.keyring.secrets(config).get().first else { return id }
        let copyID = Self.id(ofCopy: id, at: address)
        // A known copy stays one, because its original may be starting too.
        if store.members[copyID] != nil, stored.gossipAddress != address { return copyID }
        let peers = store.members.values.filter { $0.id != id && $0.stopped == nil }.shuffled().prefix(peersMax)
        let known = firstAnswer(of: Array(peers), about: id, secret)
        let suspects = Set([stored.gossipAddress, known ?? ""]).subtracting([address]).map { MemberRecord(id: id, gossipAddress: $0) }
        // Only the node with that ID answers a call for it.
        return firstAnswer(of: suspects, about: id, secret) == nil ? id : copyID
    }

    static func id(ofCopy id: String, at address: String) -> String {
        "\(id.prefix(100))\(mark)\(String(FNV.hash32(address.utf8), radix: 16))"
    }

    /// Uses a loop of its own, because the node can't handle events yet.
    private static func firstAnswer(of nodes: [MemberRecord], about id: String, _ secret: [UInt8]) -> String? {
        guard !nodes.isEmpty, let loop = try? Loop(backend: .epoll) else { return nil }
        var answer: [UInt8]?
        var calls: [CallConnection] = []
        for node in nodes {
            let request = NodeRequest(from: id, to: node.id, service: service, body: Array(id.utf8))
            guard let address = SocketAddress(text: node.gossipAddress), let wire = CallWire(calling: secret, request: request.bytes),
                let stream = try? Stream(loop, connectTo: address)
            else { continue }
            let call = CallConnection(stream, wire, timeout: timeMax)
            call.closed = { _ in }
            call.received = { answer = answer ?? (try? NodeCalls.result($0).get()) }
            calls.append(call)
        }
        while answer == nil, calls.contains(where: { $0.received != nil }) { loop.runTurn(until: loop.now + timeMax) }
        for call in calls { call.close() }
        return answer.map { String(decoding: $0, as: UTF8.self) }
    }
}
