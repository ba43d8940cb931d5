// The way to the service connection on which a client has logged in (`ConnectionLogin`). The client's next requests take the same way.

import PikoMemory
import PikoTransport

/// A dedicated upstream connection, and where it leads.
final class LoginRoute {
    private let upstream: HTTPUpstream
    private let endpoint: [UInt8]?
    private let way: RequestWay
    private let agent: AgentPlace?
    private let node: PeerNode?

    /// `request` has just been answered over `upstream`.
    init(_ upstream: HTTPUpstream, _ request: borrowing ProxyRequest) {
        self.upstream = upstream
        endpoint = request.endpoint?.bytes
        way = request.way
        agent = request.servedBy
        node = request.nodes.current
    }

    /// Whether the request can take this way.
    func suits(_ request: borrowing ProxyRequest) -> Bool {
        upstream.isIdle && !upstream.retires && !request.isTCP && request.endpoint?.bytes == endpoint
    }

    /// Sends the client's request.
    func follow(_ client: ProxyConnection, to endpoint: Endpoint) {
        if let node {
            client.request.nodes.waiting = node
            client.nodeConnected(upstream, node)
        } else if case .sibling(let sibling) = way {
            client.relay(to: sibling)
        } else {
            client.request.way = way
            client.serve(endpoint, over: upstream, agent)
        }
    }
}
