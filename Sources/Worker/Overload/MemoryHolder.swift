// The kinds of connection that hold memory for a slow reader, and how each gives it up.

import PikoBase
import PikoControl
import PikoReactor
import PikoTransport

/// What `MemoryGuard` measures and cuts.
protocol MemoryHolder: AnyObject {
    /// Nil if nothing waits.
    var backlog: TransferBacklog? { get }
    /// Who is charged. Nil if it serves many owners, and must not be cut.
    var payer: (endpoint: Endpoint?, visitor: IPAddress?)? { get }
    func cutForMemory()
}

extension ProxyConnection: MemoryHolder {
    var backlog: TransferBacklog? { TransferBacklog(self) }
    var payer: (endpoint: Endpoint?, visitor: IPAddress?)? { (request.target.endpoint, request.address) }

    func cutForMemory() {
        // After a 503, the socket would keep its large buffer while the rest of an upload is discarded.
        let isSocket = channel.hasOwnSocket
        if isSocket { channel.abort() }
        // A finished response may still wait in the connection.
        if !revoke(.overloaded) || isSocket { drop() }
    }
}

extension StreamConnection: MemoryHolder {
    var backlog: TransferBacklog? { relay.flatMap { TransferBacklog($0) } }
    var payer: (endpoint: Endpoint?, visitor: IPAddress?)? { (request.target.endpoint, request.address) }

    func cutForMemory() { _ = revoke(.overloaded) }
}

extension HTTP2Client: MemoryHolder {
    var payer: (endpoint: Endpoint?, visitor: IPAddress?)? {
        port.entrances.isTrusted(peer.ip) ? nil : (gate.lastEndpoint, peer.ip)
    }

    func cutForMemory() { abort(for: .overloaded) }
}
