// The document of `/status/ports`: every configured port for clients and agents, with its state.

import PikoBase
import PikoConfig
import PikoJSON
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// Describes the ports of one node.
enum PortReport {
    static func json(_ config: ServerConfig, _ listeners: ListenerTable, _ routes: RoutingTable) -> JSONValue {
        func row(_ address: String, _ route: String, _ endpoint: String, _ tls: String, _ state: String) -> JSONValue {
            let columns = [("address", address), ("route", route), ("endpoint", endpoint), ("tls", tls), ("state", state)]
            return .object(columns.map { JSONMember($0, .string($1)) })
        }
        func words(_ tls: PortTLS) -> String { !tls.isEnabled ? "off" : tls.clientAuthorities.isEmpty ? "on" : "client certificates" }
        let own = PortSettings.table(config).filter(\.kind.carriesTraffic).map { port in
            let bound = listeners.addresses(port.kind).first
            let address = BindAddress(host: port.address.host, port: bound?.port ?? port.address.port)
            return row(address.settingText, "\(port.kind.name)", "", words(port.tls), bound == nil ? "closed" : "open")
        }
        let (tcp, udp) = (listeners.tcpPortNumbers, Set(listeners.udpSockets.map(\.address.port)))
        let listed = config.proxy.ports.map { port in
            let (open, address) = port.isUDP ? (udp, port.address.settingText + "/udp") : (tcp, port.address.settingText)
            let isServed =
                port.route != .endpoint || routes.localCount(port.endpointID) > 0 || routes.remote.listeners(of: port.endpointID) > 0
            let state = !port.address.numbers.allSatisfy(open.contains) ? "closed" : isServed ? "open" : "no agent"
            return row(address, port.route.rawValue, port.endpointID, port.route == .sni ? "passed through" : words(port.tls), state)
        }
        return .array(own + listed)
    }
}
