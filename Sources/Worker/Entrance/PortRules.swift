// Who may connect to one port or role, in the form that a worker checks.

import PikoBase
import PikoConfig
import PikoServerSettings
import PikoTransport

/// The rules of a port.
final class PortRules {
    /// For logs.
    let name: String
    let access: AddressAccess
    /// Whether trusted proxies send a PROXY protocol header.
    let isAnnounced: Bool
    /// The time limit for that header, for a ClientHello, for the TLS handshake and for a first request head.
    let headerTime: Duration
    let limits: PortLimits

    /// `key`: the node's secret for quota subjects.
    init(_ name: String, _ entrance: ServerConfig.Entrance, headerTime: Duration, key: [UInt8]) {
        self.name = name
        access = AddressAccess(allow: AddressBlocks(checked: entrance.allow), deny: AddressBlocks(checked: entrance.deny))
        isAnnounced = entrance.usesProxyProtocol
        self.headerTime = headerTime.orUnlimited
        limits = PortLimits(name, entrance, key: key)
    }
}
