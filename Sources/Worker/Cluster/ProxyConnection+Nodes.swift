// A request whose endpoint other nodes serve: goes to one of them, and when that one can't be reached, or says that it has no tunnel,
// to the next. At most one hop: what another node sent here is served from this node's tunnels or declined.

import PikoBase
import PikoControl
import PikoReactor
import PikoTransport
import PikoWire

/// What a request knows of its way over other nodes.
struct NodeRoute {
    /// Nodes that could not be reached or had no tunnel.
    var tried: [String] = []
    /// Where a connection is waited for.
    var waiting: PeerNode?
    /// Who serves it.
    var current: PeerNode?
    /// Whether the connection to it had served other requests before.
    var isReused = false
    /// Whether a kept connection broke under it.
    var wantsFresh = false
    /// Whether a node that has the endpoint could not be reached.
    var isUnreachable = false

    /// The most nodes that one request tries.
    static let triedMax = 5
}

extension ProxyConnection {
    /// Sends the request to one of the nodes that have the endpoint.
    func serveAtNode(_ endpoint: Endpoint) {
        guard request.nodes.tried.count < NodeRoute.triedMax, let node = port.nodes.choose(endpoint.remote, avoiding: request.nodes.tried) else {
            advance(.nodesExhausted)
            return
        }
        request.nodes.waiting = node
        port.nodes.connect(self, to: node, isRepeatable: head.method.isIdempotent, isFresh: request.nodes.wantsFresh)
        if request.nodes.waiting != nil { limitRouting() }
    }

    /// There is a connection to the node.
    func nodeConnected(_ upstream: HTTPUpstream, _ node: PeerNode) {
        guard isRouting, request.nodes.waiting === node else {
            upstream.giveUp()
            return
        }
        request.nodes.waiting = nil
        request.nodes.current = node
        request.nodes.isReused = upstream.isReused
        let fields = withHeadBytes { bytes in
            port.hopProof.fields(head, bytes, endpoint: request.endpoint?.bytes ?? [], tenant: request.endpoint?.tenant ?? [], now: SystemClock.unixSeconds)
        }
        port.telemetry.remoteRequest(node)
        request.way = .node(node.id)
        proceed(with: upstream, as: .node(fields + nameField + earlyDataField))
    }

    /// There is none.
    func nodeFailed(_ node: PeerNode) {
        guard request.nodes.waiting === node else { return }
        request.nodes.waiting = nil
        guard isRouting else { return }
        request.nodes.tried.append(node.id)
        request.nodes.isUnreachable = true
        port.telemetry.retried()
        advance(.nodeUnreachable)
    }

    /// Another node has no tunnel for the request.
    func nodeDeclined(_ node: PeerNode) {
        request.nodes.current = nil
        request.nodes.tried.append(node.id)
        if let endpoint = request.endpoint { port.routes.doubt(endpoint) }
        advance(.nodeDeclined)
    }

    /// The connection to the node broke before anything was answered.
    func nodeBroke(_ node: PeerNode) {
        request.nodes.current = nil
        // It may have been given up while it was idle: that says nothing of the node.
        if request.nodes.isReused, !request.nodes.wantsFresh {
            request.nodes.wantsFresh = true
            if let endpoint = request.endpoint { port.routes.doubt(endpoint) }
            advance(.broke)
            return
        }
        request.nodes.tried.append(node.id)
        request.nodes.isUnreachable = true
        if let endpoint = request.endpoint { port.routes.doubt(endpoint) }
        advance(.nodeDeclined)
    }

    /// The request is over, or waits for no node any more.
    func forgetNodes() {
        if let node = request.nodes.waiting { port.nodes.forget(self, at: node) }
        request.nodes = NodeRoute()
    }

    /// The client's address, for logs and for services that are told by other means than HTTP. Of a request from another node that is
    /// what the node wrote last into X-Forwarded-For. Where that is a trusted proxy's, it is who that one says.
    var clientAddress: PeerAddress {
        let entrances = port.entrances
        guard request.isFromNode || entrances.isTrusted(peer.ip) else { return peer }
        guard let ip = peer.ip else { return .none }
        let client = withHeadBytes { bytes in
            var isNode = request.isFromNode
            return head.client(bytes, peer: ip) { address in
                // The node itself is the first.
                defer { isNode = false }
                return isNode || entrances.isTrusted(address)
            }
        }
        guard let client else { return request.isFromNode ? .none : peer }
        return PeerAddress(ip: client, port: 0)
    }
}

extension SystemClock {
    /// Since 1970.
    static var unixSeconds: UInt64 { unixNanoseconds / 1_000_000_000 }
}
