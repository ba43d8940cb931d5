// Tells an HTTP listener without rules of its own who a request's visitor is, for X-Forwarded-For and for the choice of a pod:
//
//     x-piko-credential: client KEY                         the visitor is last in X-Forwarded-For
//     x-piko-credential: balance ADDRESS sticky|any [KEY]   with affinity or trusted proxies
//
// Every hop drops that field from the requests that it passes on, so no visitor's copy reaches the agent, and ours reaches no service.

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoServerSettings
import PikoTransport
import PikoWire

/// Writes the field that the agent reads as a `ForwardedVisitor` and a `BalancingHint`.
enum ClientField {
    /// Empty if there is nothing to tell. Without a domain or `trusted_proxies`, the peer may be an unlisted proxy, so there is no key.
    static func line(for client: ProxyConnection, _ traits: AgentTraits) -> [UInt8] {
        let port = client.port
        let isSticky = client.request.affinity ?? port.config.visitors.affinity != .off
        let isJudged = client.forwarding != .append
        guard isSticky || isJudged, let endpoint = client.request.target.serving else { return [] }
        guard traits.isHTTPListener || isForeignListener(client, traits, endpoint) else { return [] }
        if !isSticky, !port.entrances.trustsProxies { return client.clientHost.isEmpty ? [] : plainLine(of: endpoint, port) }
        guard let address = client.request.visit?.address ?? client.clientAddress.ip else { return [] }
        return balanceLine(address, isSticky: isSticky, key: isJudged ? port.authentications.visitors.agentKey(of: endpoint) : nil)
    }

    /// A node without the agent's session doesn't know its traits. Agents other than our HTTP listeners would pass the field on.
    private static func isForeignListener(_ client: ProxyConnection, _ traits: AgentTraits, _ endpoint: Endpoint) -> Bool {
        guard traits.isEmpty, case .data = client.router.route.way else { return false }
        return endpoint.dataNamesVisitors
    }

    private static func plainLine(of endpoint: Endpoint, _ port: ProxyPort) -> [UInt8] {
        if endpoint.clientLine.isEmpty {
            endpoint.clientLine = Array("x-piko-credential: client \(port.authentications.visitors.agentKey(of: endpoint))\r\n".utf8)
        }
        return endpoint.clientLine
    }

    private static func balanceLine(_ address: IPAddress, isSticky: Bool, key: String?) -> [UInt8] {
        var line: [UInt8] = []
        line.reserveCapacity(128)
        line += "x-piko-credential: balance ".utf8
        line += address.description.utf8
        line += (isSticky ? " sticky" : " any").utf8
        if let key {
            line.append(0x20)
            line += key.utf8
        }
        line += "\r\n".utf8
        return line
    }
}
