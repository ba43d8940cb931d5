// The tokens of all ports and tenants, and what is said about those that are refused.
//
// A new configuration arrives in several messages: rules for the ports, changed tenants, and their keys. It takes effect only when it is
// complete, so that no valid token is rejected because its key has not arrived yet.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// Who may use this worker's ports.
final class Authentications {
    private struct Ports {
        private let all: [PortAuthentication]
        let devices: DeviceTokens
        let hasTenantsFolder: Bool
        let hasDomain: Bool
        let publicURL: String

        init(_ config: ServerConfig, subjectKey: [UInt8], _ users: UserDirectory, _ tenants: TenantTable) {
            let hasDomain = !config.server.domain.isEmpty
            self.hasDomain = hasDomain
            all = PortSettings.table(config).map {
                PortAuthentication(
                    $0.kind, $0.auth, subjectKey: subjectKey, hasDomain: hasDomain,
                    users: hasDomain && $0.kind.carriesTraffic ? users : nil)
            }
            devices = DeviceTokens(config.fleet, subjectKey: subjectKey, tenants: tenants)
            hasTenantsFolder = !config.upstream.tenantsFolder.isEmpty
            publicURL = config.proxy.publicURL
        }

        subscript(listener: ListenerKind) -> PortAuthentication { all[listener.place] }
    }

    private var ports: Ports
    let tenants: TenantTable
    let users: UserDirectory
    let visitors: VisitorRules
    /// Tokens that are not accepted any more, and a list of them that is being told.
    var revoked: RevokedTokens { users.revoked }
    /// The digests of the keys that devices had here before the fleet's key changed. A tunnel can outlast its key.
    private var formerDeviceKeys: Set<UInt64> = []
    private var nextRevoked: [RevokedToken] = []
    /// Changes that wait for `apply`. A nil tenant is removed.
    private var nextPorts: Ports?
    private var nextTenants: [String: Tenant?] = [:]
    private let loop: Loop
    private let subjectKey: [UInt8]
    private let telemetry: WorkerTelemetry
    private let supervisor: SupervisorLink

    /// `subjectKey`: the node's, for the subjects of quotas.
    init(
        _ loop: Loop, _ config: ServerConfig, subjectKey: [UInt8], hosts: HostTable, telemetry: WorkerTelemetry, supervisor: SupervisorLink
    ) {
        self.loop = loop
        self.subjectKey = subjectKey
        self.telemetry = telemetry
        self.supervisor = supervisor
        tenants = TenantTable(hosts.places)
        users = UserDirectory(hosts.places, subjectKey: subjectKey)
        ports = Ports(config, subjectKey: subjectKey, users, tenants)
        let questions = LoginQuestions(loop, supervisor: supervisor)
        visitors = VisitorRules(config.rules, nodeKey: subjectKey, tenants: tenants, hosts: hosts, questions: questions)
        configureTenants()
    }

    private func configureTenants() {
        (tenants.hasFolder, tenants.hasUsers, tenants.publicURL) = (ports.hasTenantsFolder, ports.hasDomain, ports.publicURL)
        guard users.table.admitsOnlyUsers != tenants.hasFileTenants else { return }
        users.table.admitsOnlyUsers.toggle()
        upstream.forget(nil)
    }

    var proxy: PortAuthentication { ports[.proxy] }
    var upstream: PortAuthentication { ports[.upstream] }
    var admin: PortAuthentication { ports[.admin] }
    var devices: DeviceTokens { ports.devices }
    /// Changes when those two ports may judge a token differently. New ports come with new issuers, which remember nothing.
    var keysVersion: Int { proxy.version + upstream.version }

    /// Whether an agent's data connections end with its session, whatever ended that. Where agents need a token, what it opened is gone
    /// with it: a session that ended may be one that is not let in any more, and its quota is free for others.
    var bindsDataToSessions: Bool { upstream.isEnabled || devices.isEnabled || !tenants.isEmpty }

    // MARK: What the supervisor tells

    /// Stores new rules for the ports until `apply`.
    func prepare(_ config: ServerConfig) {
        nextPorts = Ports(config, subjectKey: subjectKey, users, tenants)
        visitors.prepare(config.rules)
    }

    /// Stores a new or changed tenant until `apply`; nil removes it.
    func prepare(tenant id: String, _ config: TenantConfig?) {
        nextTenants[id] = .some(config.map { Tenant($0, subjectKey: subjectKey, hasDomain: (nextPorts ?? ports).hasDomain) })
    }

    /// Adds a key to the port or tenant, preferably to the one that waits for `apply`.
    func told(_ port: TokenPort, _ kind: TokenKeyKind, _ bytes: [UInt8]) {
        if let issuer = port.issuer { return visitors.told(issuer: issuer, kind, bytes) }
        guard !port.tenant.isEmpty else { return (nextPorts ?? ports)[port.listener].told(kind, bytes) }
        let tenant = nextTenants[port.tenant] ?? tenants.named(port.tenant)
        (port.listener == .upstream ? tenant?.upstream : tenant?.proxy)?.told(kind, bytes)
    }

    /// Adds tokens to the next list of revoked ones, which takes effect with its last part.
    func told(revoked tokens: [RevokedToken], isLast: Bool) {
        nextRevoked += tokens
        guard isLast else { return }
        users.revoked = RevokedTokens(nextRevoked)
        nextRevoked = []
    }

    /// Applies `UserUpdate`s. Returns the invites whose permissions may have changed.
    func told(users updates: [UserUpdate]) -> Set<UInt64> {
        let changed = Set(updates.flatMap(users.apply))
        if !changed.isEmpty { for port in [proxy, upstream] { port.forget(changed) } }
        return changed
    }

    /// Whether changes wait for `apply`.
    var isChanging: Bool { nextPorts != nil || !nextTenants.isEmpty }

    /// Puts the stored changes into effect. Returns the tenants among them that are suspended, gone or replaced.
    func apply() -> Set<String> {
        if let nextPorts {
            if nextPorts.devices.config.keys != devices.config.keys { formerDeviceKeys.formUnion(devices.keyMarks) }
            ports = nextPorts
        }
        nextPorts = nil
        let changes = nextTenants
        nextTenants = [:]
        let ended = changes.filter { id, new in new?.isSuspended != false || tenants.named(id).flatMap { new?.continues($0) } == false }
        tenants.change(changes)
        visitors.apply()
        configureTenants()
        return Set(ended.keys)
    }

    // MARK: Tokens of those who are here

    /// Whether an agent with such a token may still be here. `tenant`: whose it is; empty: nobody's.
    func accepts(_ token: TokenDigests, ofAgentOf tenant: [UInt8]) -> Bool {
        (token.key == 0 || hasKey(token.key, of: tenant)) && !revoked.contains(token, tenant: tenant)
            && (!tenant.isEmpty || userPermits(token, at: upstream) { _ in true })
    }

    /// Whether the token's user is active and passes the test. True for a token that needs no user.
    func userPermits(_ token: TokenDigests, at port: PortAuthentication, _ test: (UserAccess) -> Bool) -> Bool {
        users.access(of: token).map { $0.accountState == .active && test($0) } ?? !port.isInviteKey(token.key)
    }

    func mayServe(_ endpoint: Endpoint, _ token: TokenDigests) -> Bool {
        !endpoint.tenant.isEmpty || userPermits(token, at: upstream) { !$0.withheld.contains(endpoint.name) }
    }

    /// Why the tunnel's token no longer permits it, or nil.
    func objection(to tunnel: Tunnel) -> TunnelEnd? {
        if revoked.contains(tunnel.token.digests, tenant: tunnel.endpoint.tenant) { return .revoked }
        return mayServe(tunnel.endpoint, tunnel.token.digests) ? nil : .disconnected
    }

    /// Whether the key that an agent's token was signed with is still there.
    func hasKey(_ mark: UInt64, of tenant: [UInt8]) -> Bool {
        let port = upstream(of: tenant)
        if devices.hasKey(mark, of: tenant) { return true }
        if devices.isEnabled, port?.isEnabled == false { return false }
        return port?.keepsTunnels(ofKey: mark) ?? true
    }

    func upstream(of tenant: [UInt8]) -> PortAuthentication? {
        tenant.isEmpty ? upstream : tenants.named(String(decoding: tenant, as: UTF8.self))?.upstream
    }

    /// Whether the tunnel's token lacks a claim that its port now demands. The tokens of other keys have their own rules.
    func lacksClaim(_ tunnel: Tunnel) -> Bool {
        guard let port = upstream(of: tunnel.endpoint.tenant), !tunnel.token.terms.meets(port.demands) else { return false }
        return port.hasKey(tunnel.token.digests.key) || port.isInviteKey(tunnel.token.digests.key)
    }

    /// Whether the tunnel's agent is an enrolled device.
    func isDevice(_ tunnel: Tunnel) -> Bool { devices.hasKey(tunnel.token.digests.key, of: tunnel.endpoint.tenant) }

    /// Whether enrolled devices get their tokens with this key, or did so.
    func isDeviceKey(_ mark: UInt64, of tenant: [UInt8]) -> Bool { devices.hasKey(mark, of: tenant) || formerDeviceKeys.contains(mark) }

    /// Whom requests without a valid token are counted for.
    func subject(of address: IPAddress) -> QuotaSubject { TokenSubject(key: subjectKey).strangers(address) }

    /// Whom a rate of the rules is counted for. No port has this number.
    func subject(ofRule name: [UInt8]) -> QuotaSubject { TokenSubject(key: subjectKey).named(name, issuer: nil, tenant: [], port: .max) }

    func refuseRevoked(_ permission: TokenPermission) throws(AuthenticationError) {
        if revoked.contains(permission.identity.digests, tenant: permission.tenant) { throw .invalid(.revoked) }
    }

    // MARK: Refusals

    /// Counts and logs a request that was refused. One whose key is not known may be good before long: the supervisor looks for the key.
    func refused(_ error: AuthenticationError, by authentication: PortAuthentication) {
        if error == .invalid(.noKey), authentication.isKeyMissing(at: loop.now) { supervisor.send(.keyMissing(port: authentication.port)) }
        telemetry.tokenRefused(authentication.port.listener, error)
    }
}
