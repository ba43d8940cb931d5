// Who sent a request: a client, a sibling worker that relays it, another node, or a sibling that relays for a node.

import PikoBase
import PikoControl
import PikoMemory
import PikoWire

/// The sender of one request.
struct Origin {
    /// The connection's other end. For a relay, it is the sibling's client.
    let peer: PeerAddress
    /// How the connection came from other workers (`MoveCount`).
    let moves: UInt8
    /// The worker that it came from.
    let sibling: UInt32?
    /// The verdict on the request's proof that a node sent it.
    var hop = RouteMachine.Hop.none
    /// The `NodeHash` in that proof. It counts only if `isNode`.
    var node: UInt64?
    /// This worker made the request itself, for forward auth (`ForwardCheck`).
    var isCheck = false

    /// A sibling has admitted the request, and counts and logs it.
    var isRelayed: Bool { MoveCount.isRelayed(moves) }
    /// Another node has admitted the request.
    var isNode: Bool { hop == .proven }
    /// Whether this worker must check the token and draw the quota.
    var needsAdmission: Bool { !isRelayed && !isNode && !isCheck }
    /// Whether a Piko process sent it, even with a proof that is too old.
    var isOurs: Bool { isRelayed || hop != .none }

    /// Nodes and trusted proxies state the client's address in the forwarding headers.
    func namesClient(_ entrances: Entrances) -> Bool { isNode || entrances.isTrusted(peer.ip) }

    /// The client's address.
    func client(_ head: borrowing Head, _ bytes: Span<UInt8>, _ entrances: Entrances) -> PeerAddress {
        guard namesClient(entrances) else { return peer }
        guard let ip = peer.ip else { return .none }
        var skipsNode = isNode
        let client = head.client(bytes, peer: ip) { exchange(&skipsNode, with: false) || entrances.isTrusted($0) }
        guard let client else { return isNode ? .none : peer }
        return PeerAddress(ip: client, port: 0)
    }
}
