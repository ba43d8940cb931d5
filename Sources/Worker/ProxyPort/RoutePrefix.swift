// Tells the next hop what a route has stripped from the path, so that the news reaches the agent through any sibling or node.

import PikoControl
import PikoMemory
import PikoTransport
import PikoWire

/// Decides who gets a `PrefixField`.
enum RoutePrefix {
    /// For a sibling or node. Empty if no route has stripped anything.
    static func line(of client: ProxyConnection) -> [UInt8] {
        guard client.routed != nil || client.head.contains(.xPikoPrefix) else { return [] }
        return client.withHeadBytes { PrefixField.line(client.routed, client.head, $0, isFromOurs: client.comesFromOurs) }
    }

    /// Only Piko's own HTTP listeners use the field. Other agents would pass it on to the service.
    static func line(forAgentOf client: ProxyConnection) -> [UInt8] {
        let line = line(of: client)
        return !line.isEmpty && client.router.route.servedBy?.traits.isHTTPListener == true ? line : []
    }
}
