// A worker's copy of what agents in the cluster have claimed and announced. Endpoints have their whole names (`TENANT/ENDPOINT`).

import PikoBase
import PikoControl
import PikoServerSettings

/// The owners of claimed hosts and ports, and the kinds of endpoints.
final class ClaimTable {
    private struct Contents {
        var hosts: [String: String] = [:]
        var ports: [ClaimName: String] = [:]
        var kinds: [ExactName: EndpointKind] = [:]

        mutating func apply(_ update: ClaimUpdate) {
            switch update {
            case .owner(.host(let host), let endpoint): hosts[host] = endpoint
            case .owner(let port, let endpoint): ports[port] = endpoint
            case .kind(let endpoint, let kind): kinds[endpoint] = kind
            case .begin, .end: break
            }
        }
    }

    private var current = Contents()
    /// A replacement that is still arriving.
    private var next: Contents?

    var hasHosts: Bool { !current.hosts.isEmpty }
    var hasKinds: Bool { !current.kinds.isEmpty }

    /// `host`: in lower case, without port or final dot.
    func endpoint(ofHost host: String) -> String? { current.hosts[host] }

    /// Nil unless an agent claims the port now, or did a moment ago.
    func endpoint(ofPort port: UInt16) -> String? { current.ports[.port(port)] }
    func endpoint(ofUDPPort port: UInt16) -> String? { current.ports[.udpPort(port)] }

    /// Only `tcp`, `tls` and `udp` are recorded. Nil for HTTP, and if no agent has said, as with the original's agents.
    func kind(of endpoint: String) -> EndpointKind? { current.kinds.isEmpty ? nil : current.kinds[endpoint] }

    /// The hosts and ports of these endpoints. Reads the whole table.
    func claims(of endpoints: Set<String>) -> [String: [ClaimName]] {
        var found: [String: [ClaimName]] = [:]
        for (host, endpoint) in current.hosts where endpoints.contains(endpoint) { found[endpoint, default: []].append(.host(host)) }
        for (port, endpoint) in current.ports where endpoints.contains(endpoint) { found[endpoint, default: []].append(port) }
        return found
    }

    /// `claimed`: the same hosts, for the map of owners.
    func apply(_ update: ClaimUpdate, _ claimed: inout OwnerIndex) {
        switch update {
        case .begin: next = Contents()
        case .end:
            current = next.take() ?? current
            claimed = OwnerIndex()
            for (host, endpoint) in current.hosts { claimed.setClaim(of: host, to: endpoint) }
        case .owner(.host(let host), let endpoint) where next == nil:
            current.apply(update)
            claimed.setClaim(of: host, to: endpoint)
        case .owner, .kind: if next == nil { current.apply(update) } else { next?.apply(update) }
        }
    }
}
