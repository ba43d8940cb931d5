// Which streams may leave TLS between this cluster and an agent that asks for it. See "Zero-copy" in docs/dev/protocol-direct.md.
//
// Only bytes that a visitor sent to a public port, where the server ends no TLS. An address list keeps them in TLS, because someone on
// the agent's path could otherwise take over an admitted stream.

import PikoBase
import PikoControl
import PikoReactor
import PikoTransport
import PikoWire

/// The visitor's worker decides, and tells the sibling or node that has the agent.
enum ZeroCopy {
    /// Permits it in a request to a sibling or node. No version passes on a client's `x-piko-expect`.
    static let permissionField = Array("x-piko-expect: \(Direct.zeroCopy)\r\n".utf8)
    /// Says in the 101 that the stream has left TLS.
    static let answerField = Array("x-piko-transport: \(Direct.zeroCopy)\r\n".utf8)

    /// For the visitor of a public port.
    static func isPermitted(for visitor: Channel, of endpoint: Endpoint?, _ port: ProxyPort) -> Bool {
        guard let socket = visitor as? Stream, let endpoint else { return false }
        return port.connections.reception.access(at: socket).isOpen && !hasAddressList(endpoint, port.authentications)
    }

    /// For a stream that a sibling or node asks for.
    static func isPermitted(by sender: ProxyConnection) -> Bool {
        let request = sender.request
        guard request.target.tcp == .raw, request.origin.isRelayed || request.origin.isNode, let endpoint = request.target.endpoint
        else { return false }
        let hasPermission = sender.withHeadBytes { Direct.names(sender.head, $0, .xPikoExpect, Direct.zeroCopy) }
        return hasPermission && !hasAddressList(endpoint, sender.port.authentications)
    }

    static func hasAddressList(_ endpoint: Endpoint, _ all: Authentications) -> Bool {
        let tenant = all.tenants.named(NameSearch.tenant(endpoint.name))
        if let tenant, !tenant.proxyAccess.isOpen || !tenant.access.isOpen { return true }
        return all.visitors.policy(of: endpoint, tenant)?.restrictsAddresses ?? false
    }
}
