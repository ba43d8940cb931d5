// Decides on the clients of a TCP port that a reload has removed. They may stay if the port has only moved.

import PikoBase
import PikoConfig
import PikoControl
import PikoServerSettings
import PikoWire

/// The TCP entries of `proxy.ports`, now and before.
struct RemovedPorts {
    private var current: [TCPPortConfig] = []
    /// The last entry of each number that no entry has now.
    private var removed: [UInt16: TCPPortConfig] = [:]

    init(_ ports: [TCPPortConfig]) { configure(ports, proxyPort: 0) }

    var isEmpty: Bool { removed.isEmpty }

    /// `proxyPort` may take over a number, and has TLS clients of its own.
    mutating func configure(_ ports: [TCPPortConfig], proxyPort: UInt16) {
        for port in current {
            for number in port.address.numbers { removed[number] = port }
        }
        current = ports.filter { !$0.isUDP }
        for port in current {
            for number in port.address.numbers { removed[number] = nil }
        }
        removed[proxyPort] = nil
    }

    /// Whether the client's port is gone, and no other one would take it to the same endpoint. `tenant`: that endpoint's.
    func refuse(_ client: IPAddress?, at number: UInt16, tenant: TenantAccess?) -> Bool {
        guard let former = removed[number] else { return false }
        return !current.contains { port in
            guard Self.replaces(port, former) else { return false }
            let access = AddressAccess(allow: AddressBlocks(checked: port.entrance.allow), deny: AddressBlocks(checked: port.entrance.deny))
            return access.admits(client) && tenant.map(port.admits) != false
        }
    }

    private static func replaces(_ port: TCPPortConfig, _ former: TCPPortConfig) -> Bool {
        guard port.route == former.route, port.endpointID == former.endpointID else { return false }
        let isReachable = ["", "0.0.0.0", "::", former.address.host].contains(port.address.host)
        return isReachable && ["", former.tls.clientAuthorities].contains(port.tls.clientAuthorities)
    }
}

extension ProxyPort {
    static let portRemoved = HTTPError(status: 403, reason: "port removed", cause: .disconnected)

    /// Whether a reload has taken the client's TCP port away.
    func hasLostPort(_ request: RequestPhases) -> Bool {
        guard !removedPorts.isEmpty, let number = request.localPort else { return false }
        let tenant = request.target.tenant.flatMap { authentications.tenants.named($0.id) }
        return removedPorts.refuse(request.origin.peer.ip, at: number, tenant: tenant?.visitorAccess)
    }

    func endClientsOfRemovedPorts() {
        if removedPorts.isEmpty { return }
        for client in connections.clients where hasLostPort(client.request) { _ = client.revoke(Self.portRemoved) }
    }
}
