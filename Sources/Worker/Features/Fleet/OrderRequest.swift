// A request on the admin port that changes something in the fleet. The first node checks the admin's token. The token never leaves that
// node: other nodes get the order and its author, signed with the cluster's key.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoFleet
import PikoJSON
import PikoReactor
import PikoTelemetry
import PikoWire

/// An order from an admin who may give it.
struct OrderRequest {
    static let path = "/fleet/orders"
    /// How many seconds a forwarded order is valid.
    private static let forwardedLife: UInt64 = 60

    /// The order with its author, or nil if this version does not know its action.
    private let order: FleetOrder?
    /// The field lines that take it to another node.
    private(set) var fields: [UInt8] = []

    /// `node`: the node that is to carry it out, if the request names one.
    init(_ head: borrowing Head, _ bytes: Span<UInt8>, for node: String?, from peer: PeerAddress, _ port: AdminPort) throws(HTTPError) {
        guard head.method == .post else { throw HTTPError(status: 405, reason: "method not allowed") }
        let (text, now) = (head.value(named: "x-piko-order", in: bytes) ?? [], SystemClock.unixSeconds)
        var author: [JSONMember] = []
        if let proof = head.value(named: "x-piko-order-proof", in: bytes) {
            let parts = proof.split(separator: UInt8(ascii: ".")).map { Array($0) }
            guard node == nil, parts.count == 2, let time = UInt64(String(decoding: parts[0], as: UTF8.self)),
                max(time, now) - min(time, now) <= Self.forwardedLife, let code = DeviceProof.decode(parts[1]),
                port.hopProof.isValid(code, for: Self.signed(text, node: port.nodeID, time: time))
            else { throw HTTPError(status: 403, reason: "the forwarded order is not valid; check the nodes' clocks and cluster keys") }
        } else {
            let all = port.authentications
            guard let permission = try all.admin.authorise(head, bytes, endpoint: nil, all), permission.managesFleet else {
                throw HTTPError(
                    status: 403, reason: "this needs admin.auth and a token from piko token create --manage-fleet, or the control socket")
            }
            let names = [permission.identity.subject, permission.identity.id].filter { !$0.isEmpty }
            let name = names.isEmpty ? "admin token" : names.joined(separator: " ")
            author = [JSONMember("author", .string("\(name) from \(peer.ip?.description ?? "this machine")"))]
        }
        guard let json = DeviceProof.decode(text).flatMap(JSONValue.init(document:)) else {
            throw HTTPError(status: 400, reason: "the x-piko-order field is missing or invalid")
        }
        order = FleetOrder(json: json.updating(author))
        // Another node gets the whole object, because its version may know more of it.
        let line = json.updating(author).documentText
        guard line.utf8.count <= 32_768 else { throw HTTPError(status: 400, reason: "the order is too large") }
        guard let node, node != "local", node != port.nodeID else { return }
        let forwarded = DeviceProof.encode(Array(line.utf8))
        guard let code = port.hopProof.code(for: Self.signed(Array(forwarded.utf8), node: node, time: now)) else {
            throw HTTPError(status: 403, reason: "orders for other nodes need cluster.gossip.secret_keys")
        }
        fields = Array("x-piko-order: \(forwarded)\r\nx-piko-order-proof: \(now).\(DeviceProof.encode(code))".utf8)
    }

    /// The question for the supervisor.
    func packet(number: UInt64) -> ControlPacket { FeatureRequest.fleetOrder(request: number, order).packets[0] }

    private static func signed(_ order: [UInt8], node: String, time: UInt64) -> [UInt8] {
        Array("piko fleet order\n\(node)\n\(time)\n".utf8) + order
    }
}
