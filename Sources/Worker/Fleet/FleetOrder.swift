// A request on the admin port that changes something in the fleet. Each node checks the token itself, also if another node forwarded it.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoTelemetry
import PikoWire

/// An order from an admin who may give it.
struct FleetOrder {
    static let path = "/fleet/orders"

    /// The order with its author, for the supervisor.
    let line: String
    /// The field lines that take it to another node.
    let fields: [UInt8]

    init(_ head: borrowing Head, _ bytes: Span<UInt8>, from peer: PeerAddress, _ all: Authentications) throws(HTTPError) {
        guard head.method == .post else { throw HTTPError(status: 405, reason: "method not allowed") }
        guard let permission = try all.admin.authorise(head, bytes, endpoint: nil, all), permission.managesFleet else {
            throw HTTPError(
                status: 403, reason: "this needs admin.auth and a token from piko token create --manage-fleet, or the control socket")
        }
        guard let text = FleetGate.field("x-piko-order", head, bytes),
            let order = DeviceProof.decode(text).flatMap(JSONValue.init(document:))
        else { throw HTTPError(status: 400, reason: "the x-piko-order field is missing or invalid") }
        let names = [permission.identity.subject, permission.identity.id].filter { !$0.isEmpty }
        let author = "\(names.isEmpty ? "admin token" : names.joined(separator: " ")) from \(peer.ip?.description ?? "this machine")"
        line = order.updating([JSONMember("author", .string(author))]).documentText
        guard line.utf8.count <= 32_768 else { throw HTTPError(status: 400, reason: "the order is too large") }
        fields = Array("x-piko-order: ".utf8) + text + Array("\r\nAuthorization: Bearer ".utf8) + FleetGate.token("Bearer", head, bytes)
    }
}
