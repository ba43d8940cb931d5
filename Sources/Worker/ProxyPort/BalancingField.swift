// Tells an agent what it needs to keep a visitor at one of several pods: `x-piko-credential: balance ADDRESS sticky|any`.
// Every hop drops that field from the requests that it passes on, so no visitor's copy reaches the agent, and ours reaches no service.

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoServerSettings
import PikoWire

/// Writes the field that the agent reads as a `BalancingHint`.
enum BalancingField {
    /// Empty if the agent can do without it: the endpoint has no affinity, and the visitor is last in X-Forwarded-For.
    static func line(forAgentOf client: ProxyConnection) -> [UInt8] {
        let isSticky = client.request.affinity ?? client.port.config.visitors.affinity != .off
        guard isSticky || client.port.entrances.trustsProxies else { return [] }
        // Only Piko's own HTTP listeners offer gRPC. One that checks visitors gets another statement in the same field.
        guard let traits = client.router.route.servedBy?.traits, traits.contains(.carriesGRPC), !traits.checksVisitors else { return [] }
        guard let address = client.request.visit?.address ?? client.clientAddress.ip else { return [] }
        return Array("x-piko-credential: balance \(address.description) \(isSticky ? "sticky" : "any")\r\n".utf8)
    }
}
