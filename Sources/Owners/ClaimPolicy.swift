// What the configuration lets agents claim: the reserved names, the ports for agents, and each tenant's cap. Pure.

public import PikoBase
import PikoConfig
public import PikoGossip
public import PikoServerSettings

/// The rules of one configuration.
public struct ClaimPolicy: ClaimRules {
    /// The endpoint that has claimed a name. Only new claims need it.
    public var claimant: (ClaimName) -> String? = { _ in nil }
    /// The tenants that keep their names although they are not in effect. Only new claims need them.
    public var absent: () -> OwnerIndex = { OwnerIndex() }
    private var hosts: OwnerMap
    private let hasFileTenants: Bool
    private var tenants: [String: (scope: ClaimScope, countMax: Int)] = [:]
    private let agentPorts: [ClosedRange<UInt16>]
    private let agentUDPPorts: [ClosedRange<UInt16>]

    /// `recorded` keeps the hosts of a tenant whose file is rejected. `owners`: those of `config`, if the caller has them.
    package init(_ config: ServerConfig, owners: OwnerMap? = nil, recorded: TenantFileLedger = TenantFileLedger()) {
        agentPorts = config.proxy.agentPorts
        agentUDPPorts = config.proxy.agentUDPPorts
        hasFileTenants = config.upstream.tenants.contains { $0.source == .file }
        hosts = owners ?? OwnerMap(config)
        recorded.complete(&hosts)
        for tenant in config.upstream.tenants { tenants[tenant.id] = (tenant.claims.scope, tenant.claims.countMax) }
    }

    /// The same rules, with the users' names.
    public func with(_ held: OwnerIndex) -> ClaimPolicy {
        var policy = self
        policy.hosts.recorded = held
        return policy
    }

    public func objection(to name: ClaimName, of endpoint: String, isNew: Bool) -> ClaimRefusal.Reason? {
        let tenant = Claim.tenant(of: endpoint)
        let isNew = isNew && !staysWithOwner(name, of: endpoint)
        switch name {
        case .host(let host):
            if let reason = reservation(of: host, against: endpoint) { return reason }
            if isNew, hosts.isBelowForeignHost(host, for: endpoint, claimant: { claimant(.host($0)) }) { return .taken }
        case .port(let port):
            guard agentPorts.contains(where: { $0.contains(port) }) else { return .notOffered }
        case .udpPort(let port):
            guard agentUDPPorts.contains(where: { $0.contains(port) }) else { return .notOffered }
        }
        let needsTenant = hasFileTenants && hosts.owner(ofEndpoint: endpoint).user == nil
        guard tenant.isEmpty ? !needsTenant : tenants[tenant]?.scope.permits(name) == true else { return .tenant }
        if isNew, hosts.isSetAside(name, against: endpoint) || hosts.isKept(name, for: absent(), against: endpoint) { return .reserved }
        // A mistake in one tenant's file must not close another tenant's port, so an overlap only stops new claims.
        if isNew, name.isPort, hosts.oldestGrantees(of: name).count > 1 { return .sharedPort }
        return nil
    }

    /// Whether the claim only moves between the endpoints of one user or tenant.
    private func staysWithOwner(_ name: ClaimName, of endpoint: String) -> Bool {
        guard let owner = claimant(name).map(hosts.owner(ofEndpoint:)) else { return false }
        return owner != .operator && owner == hosts.owner(ofEndpoint: endpoint)
    }

    /// Why the host belongs to someone else by configuration, or nil.
    public func reservation(of host: String, against endpoint: String) -> ClaimRefusal.Reason? {
        hosts.reservation(of: host, against: endpoint)
    }

    /// Nil if the claim belongs to no tenant that is in effect.
    public func tenantMayHold(_ claim: Claim) -> Bool? { tenants[claim.tenant]?.scope.permits(claim.name) }

    public func ports(of endpoint: String) -> [ClosedRange<UInt16>] {
        let tenant = Claim.tenant(of: endpoint)
        return tenant.isEmpty ? agentPorts + agentUDPPorts : TenantClaims.merged(tenants[tenant]?.scope.ports ?? [])
    }

    public func countMax(of endpoint: String) -> Int { tenants[Claim.tenant(of: endpoint)]?.countMax ?? .max }
}
