// Ends what crosses a dead or frozen node, in both directions, and remembers the node for the agents that ask about it.

import PikoBase
import PikoControl
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// The nodes that the cluster has lost.
final class LostNodes {
    private unowned let port: ProxyPort
    /// The `NodeHash`s of those that it has given up, the oldest first.
    private var givenUp: [UInt64] = []

    private static let rememberedMax = 1_024
    private static let error = HTTPError(status: 502, reason: "upstream unreachable", cause: .nodeUnreachable)

    init(_ port: ProxyPort) { self.port = port }

    func isGivenUp(_ mark: UInt64) -> Bool { givenUp.contains(mark) && !port.nodes.all.contains { $0.mark == mark } }

    /// The node has become unreachable. `isFinal`: the cluster has forgotten it.
    func lost(_ node: PeerNode, isFinal: Bool) {
        if isFinal { givenUp = givenUp.suffix(Self.rememberedMax - 1) + [node.mark] }
        for client in port.connections.clients {
            let leadsThere = client.router.route.nodes.current === node
            guard leadsThere || isFinal && isSender(node, of: client.request.origin) else { continue }
            if let client = client as? RawConnection, client.giveUpHop() { continue }
            let hasBegun = (client as? ProxyConnection).map(Self.hasBegun) ?? true
            guard StreamFate(isFinal ? .nodeGivenUp : .nodeUnreachable(hasBegun: hasBegun)) == .cut else { continue }
            if client.revoke(Self.error) { port.telemetry.count(stream: .cutForNode) }
        }
    }

    private static func hasBegun(_ client: ProxyConnection) -> Bool {
        let isUploading = client.hasBodyToSend && client.carriedBytes.received > 0
        return isUploading || client.summary.status != 0
    }

    private func isSender(_ node: PeerNode, of origin: Origin) -> Bool {
        guard origin.isNode, !origin.isRelayed else { return false }
        if let sender = origin.node { return sender == node.mark }
        // Without cluster keys, only the address tells. Another node may share it.
        guard let address = origin.peer.ip, node.address?.ip == address else { return false }
        return !port.nodes.all.contains { $0.address?.ip == address }
    }
}
