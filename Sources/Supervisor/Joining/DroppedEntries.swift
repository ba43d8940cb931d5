// `apply` replaces whole lists, so a file that adds one port or route removes the others. This names them. Pure.

import PikoConfig
import PikoServerSettings

enum DroppedEntries {
    /// Such as "port range :20000-20099 (route: agents)". An entry that now leads elsewhere counts as removed.
    static func phrases(from old: ServerConfig, to new: ServerConfig) -> [String] {
        let kept = Set(new.proxy.routes.map(phrase))
        let routes = old.proxy.routes.map(phrase).filter { !kept.contains($0) }
        return old.proxy.ports.flatMap { phrases(of: $0, missingFrom: new.proxy.ports) } + routes
    }

    private static func phrase(_ route: HostRoute) -> String { "route \(route.host)\(route.path) (to \(route.endpointID))" }

    private static func phrases(of port: TCPPortConfig, missingFrom list: [TCPPortConfig]) -> [String] {
        let alike = list.filter { $0.isUDP == port.isUDP && $0.route == port.route && $0.endpointID == port.endpointID }
        let kept = Set(alike.filter { ["", port.address.host].contains($0.address.host) }.flatMap(\.address.numbers))
        let target = port.route == .endpoint ? "to \(port.endpointID)" : "route: \(port.route.rawValue)"
        return Array(port.address.numbers).split { kept.contains($0) }.map { run in
            var address = port.address
            address.numbers = run[run.startIndex]...run[run.endIndex - 1]
            return "\(run.count > 1 ? "port range" : "port") \(address.settingText)\(port.isUDP ? "/udp" : "") (\(target))"
        }
    }
}
