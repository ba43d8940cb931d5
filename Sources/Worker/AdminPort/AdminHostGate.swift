// What a request must pass at `admin.host`, which the whole internet can reach.
//
// Only an admin key counts here. Tokens, loopback and the proofs of nodes open nothing. A stranger's request never reaches the supervisor.

import PikoBase
import PikoControl
import PikoCrypto
import PikoMemory
import PikoText
import PikoWire

/// Judges requests. Does no I/O.
struct AdminHostGate {
    /// Nil until the supervisor has sent it.
    var keys: AdminKeyFilter?

    /// Field lines of every answer. Users' sites are siblings of this host. The last line lets the page keep its key over a reload.
    static let fields = Array("X-Frame-Options: DENY\r\nCross-Origin-Opener-Policy: same-origin\r\nx-piko-admin-host: true\r\n".utf8)

    /// The reports that the page and `piko fleet` read.
    private static let reports: Set<StatusRoute> = [
        .node, .ports, .routes, .endpoints, .health, .failures, .problems, .history, .certificates, .tunnelsOfEndpoint, .clusterHealth,
        .clusterNodes, .devices, .devicePage,
    ]

    /// Throws unless the client may use the host at all. `serverName`: the name that the connection was made for.
    func checkConnection(_ head: borrowing Head, _ bytes: Span<UInt8>, serverName: String, from peer: PeerAddress, _ entrances: Entrances)
        throws(HTTPError)
    {
        guard serverName == entrances.roles.adminHost, entrances.roles.isForAdmins(head, bytes) else {
            throw .misdirected("this connection was made for another host; open a new one")
        }
        guard entrances.rules(.admin).access.admits(peer.ip) else { throw HTTPError(status: 403, reason: "address not allowed") }
        guard entrances.roles.isAdminHostOpen else { throw HTTPError(status: 503, reason: "closed at this node; see its log") }
    }

    /// Returns the key for the supervisor to check, or nil for a static file of the page.
    func key(_ head: borrowing Head, _ bytes: Span<UInt8>, for route: AdminRoute?) throws(HTTPError) -> String? {
        if route?.isStatic == true { return nil }
        guard let key = APIAccess.key(head, bytes) else {
            throw HTTPError(status: 401, reason: "this host needs an admin key; run piko server ui, or piko server admin-key NAME")
        }
        guard let keys else { throw HTTPError(status: 503, reason: "the node is catching up with the cluster; try again") }
        guard keys.contains(digest: Hex.encode(SHA256.hash(key))) else {
            throw HTTPError(status: 401, reason: "the admin key is unknown, expired or revoked")
        }
        if APIAccess.isFromOtherSite(head, bytes) { throw HTTPError(status: 403, reason: "a page of another site can't use this host") }
        guard let route, Self.serves(route) else {
            throw HTTPError(status: 404, reason: "this host serves only the web UI and /api/v1; use the admin port")
        }
        return key
    }

    private static func serves(_ route: AdminRoute) -> Bool {
        switch route {
        case .page, .pageMoved, .api, .openAPI, .endpoints: true
        case .report(let path): StatusRoute(path: path).map(reports.contains) ?? false
        case .health, .ready, .metrics: false
        }
    }
}
