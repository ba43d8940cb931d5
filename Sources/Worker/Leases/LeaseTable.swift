// A worker's copy of what agents in the cluster have claimed and announced. Endpoints have their whole names (`TENANT/ENDPOINT`).

import PikoBase

/// The owners of claimed hosts and ports, and the kinds of endpoints.
final class LeaseTable {
    var hosts: [String: String] = [:]
    var ports: [UInt16: String] = [:]
    var kinds: [String: EndpointKind] = [:]

    var hasHosts: Bool { !hosts.isEmpty }

    /// `host`: in lower case, without port or final dot.
    func endpoint(ofHost host: String) -> String? { hosts[host] }

    func endpoint(ofPort port: UInt16) -> String? { ports[port] }

    /// Nil if no agent has said, as with released and original agents.
    func kind(of endpoint: String) -> EndpointKind? { kinds[endpoint] }
}
