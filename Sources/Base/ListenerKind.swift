// The kinds of port that a node listens on. `PortSettings.table` holds each port's address, TLS and access rules.
//
// A new kind needs a case here, a row in that table, counters in `PortLabel` and a handler in `Worker.openPorts`.

/// Identifies a port. Control messages and the handover state carry the raw value, so add new cases at the end, without gaps.
public enum ListenerKind: UInt8, CaseIterable, Sendable {
    case proxy = 1
    case upstream = 2
    case admin = 3
    /// Any port of `proxy.ports`. It has no row in the table and counts as the proxy port; a worker finds its entry by the port's number.
    case tcp = 4
    /// A port of `proxy.ports` with `protocol: udp`. It has no connections: the supervisor lends its socket to a worker.
    case udp = 5

    private var traits: (name: StaticString, addressField: StaticString, carriesTraffic: Bool) {
        switch self {
        case .proxy: ("proxy", "proxy_addr", true)
        case .upstream: ("upstream", "upstream_addr", true)
        case .admin: ("admin", "admin_addr", false)
        case .tcp: ("tcp", "tcp_addr", true)
        case .udp: ("udp", "udp_addr", true)
        }
    }

    /// The port's index in arrays that have one element per port.
    public var place: Int { Int(rawValue) - 1 }

    /// The port's name in configuration keys, logs and socket activation.
    public var name: StaticString { traits.name }

    /// The log field that holds the port's addresses.
    public var addressField: StaticString { traits.addressField }

    /// Whether the port serves clients or agents. Other ports keep answering while the node is full or draining.
    public var carriesTraffic: Bool { traits.carriesTraffic }
}
