// The fleet's keys at a worker: which keys check an agent's token.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoServerSettings

/// The fleets of one configuration. Each tenant has its own.
final class DeviceTokens {
    let config: FleetConfig
    private let subjectKey: [UInt8]
    private let tenants: TenantTable
    private var ports: [String: PortAuthentication] = [:]

    init(_ config: FleetConfig, subjectKey: [UInt8], tenants: TenantTable) {
        self.tenants = tenants
        self.config = config
        self.subjectKey = subjectKey
    }

    var isEnabled: Bool { config.isEnabled }

    private func tokens(of tenant: String) -> PortAuthentication {
        let scope = tenants.named(tenant)?.fleetScope ?? tenant
        if let known = ports[scope] { return known }
        var auth = AuthConfig()
        // Only makes the port ask for tokens. Its keys follow.
        auth.hmacSecretKeyFile = "fleet"
        let port = PortAuthentication(.upstream, tenant: tenant, auth, subjectKey: subjectKey)
        for secret in FleetKeys(secrets: config.keys, tenant: scope)?.tokenSecrets ?? [] { port.told(.secret, secret) }
        port.told(.end, [])
        ports[scope] = port
        return port
    }

    /// The keys that check this token: the fleet's, or the ordinary ones of the port or tenant.
    func keys(for token: [UInt8], beside ordinary: PortAuthentication) -> PortAuthentication {
        guard isEnabled, !ordinary.isClosed else { return ordinary }
        let isDevice = (try? CompactToken(token.span))?.keyIdentifier == Array(FleetKeys.keyIdentifier.utf8)
        return isDevice || !ordinary.isEnabled ? tokens(of: ordinary.port.tenant) : ordinary
    }

    /// The digests of the keys that this worker has used, which covers every device that it serves.
    var keyMarks: [UInt64] { ports.values.flatMap(\.keyMarks) }

    /// Whether one of the fleet's keys has this digest.
    func hasKey(_ mark: UInt64, of tenant: [UInt8]) -> Bool {
        isEnabled && mark != 0 && tokens(of: String(decoding: tenant, as: UTF8.self)).hasKey(mark)
    }
}
