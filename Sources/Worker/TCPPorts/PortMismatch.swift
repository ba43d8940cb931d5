// Finds agents that a fixed port can never reach, because one of the two uses UDP and the other does not.

import PikoBase
import PikoControl
import PikoServerSettings
import PikoTelemetry
import PikoWire

/// Compares this worker's tunnels with `proxy.ports`.
enum PortMismatch {
    /// At most one for each port.
    static func problems(_ connections: ConnectionTable) -> [Problem] {
        guard let proxy = connections.ports[ListenerKind.proxy.place] as? ProxyPort else { return [] }
        return proxy.config.ports.compactMap { port in
            let tunnels = proxy.routes.known(port.endpointID)?.tunnels ?? []
            guard let tunnel = tunnels.first(where: { ($0.offer?.offer.kind == .udp) != port.isUDP }) else { return nil }
            let number = port.address.numbers.lowerBound
            let text =
                port.isUDP
                ? "port \(number) carries UDP, but the agent does not; run the agent with piko udp"
                : "port \(number) carries TCP, but the agent serves UDP; set protocol: udp for it in proxy.ports"
            return Problem(.configuration, .warning, of: .endpoint(port.endpointID), since: tunnel.origin.since, text)
        }
    }
}
