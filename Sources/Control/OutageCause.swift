// Why an endpoint has lost an agent. A worker says so when it unregisters the tunnel.

/// The raw value is the word in events, and between processes.
public enum OutageCause: String, Sendable {
    case stopped = "agent_stopped"
    case silent = "link_silent"
    case broken = "link_closed"
    case expired = "token_expired"
    case revoked = "token_revoked"
    case keyRemoved = "token_unknown_key"
    case suspended
    case disconnected
    case nodeStopped = "node_stopped"
    case nodeLost = "node_unreachable"
    case unknown = "no_agent"
}

extension ControlFields {
    public init(tunnelEnd cause: OutageCause, address: String) {
        self.init()
        set(.tunnelEnd, bytes: Array("\(cause.rawValue) \(address)".utf8))
    }

    public var tunnelEnd: (cause: OutageCause, address: String)? {
        guard let bytes = bytes(.tunnelEnd), let space = bytes.firstIndex(of: UInt8(ascii: " ")) else { return nil }
        let cause = OutageCause(rawValue: String(decoding: bytes[..<space], as: UTF8.self))
        return (cause ?? .unknown, String(decoding: bytes[(space + 1)...].prefix(128), as: UTF8.self))
    }
}
