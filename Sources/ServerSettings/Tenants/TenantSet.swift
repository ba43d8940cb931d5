// Joins the tenants of `upstream.tenants_dir` with the main file, for the server and for `check`.

public import PikoConfig

/// A configuration that gets more tenants from files.
public struct TenantSet {
    public private(set) var config: ServerConfig
    /// The routes that tenants were added without.
    public private(set) var mistakes: [ToleratedError] = []
    private var ids: Set<String>
    /// Domains in lower case, and their tenants.
    private var domains: [String: String] = [:]
    private var owners: HostOwners

    public init(_ config: ServerConfig) {
        self.config = config
        ids = Set(config.upstream.tenants.map(\.id))
        owners = HostOwners(config)
        for tenant in config.upstream.tenants { for domain in tenant.domains { domains[domain.lowercased()] = tenant.id } }
    }

    /// Adds a tenant that `ServerConfig.check` accepts. Returns why it contradicts the others, or nil.
    public mutating func add(_ tenant: TenantConfig, _ path: @autoclosure () -> String) -> ConfigError? {
        guard config.upstream.tenants.count < TenantConfig.countMax else {
            return ConfigError("\(path()): more than \(TenantConfig.countMax) tenants")
        }
        if ids.contains(tenant.id) { return ConfigError("\(path()): another tenant has the name \"\(tenant.id)\"") }
        for domain in tenant.domains {
            guard let other = domains[domain.lowercased()], other != tenant.id else { continue }
            return ConfigError("\(path()): domains: tenant \"\(other)\" has the domain \"\(domain)\"")
        }
        if let conflict = owners.conflict(of: tenant) { return ConfigError("\(path()): \(conflict)") }
        // The main file may have changed since the tenant was checked.
        if let mistake = config.mistakes(of: tenant, "\(path()): \(tenant.id)").first { return ConfigError(mistake.message) }
        ids.insert(tenant.id)
        for domain in tenant.domains { domains[domain.lowercased()] = tenant.id }
        var whole = tenant
        mistakes += owners.remove(from: &whole.routes, "\(path()): routes")
        owners.add(whole)
        whole.limits.fill(from: config.upstream.tenantLimits)
        config.upstream.tenants.append(whole)
        return nil
    }

    /// The same after `NameOwners` has judged the file. A tenant can be added and still have a problem: it lacks a disputed domain.
    package mutating func add(_ tenant: TenantConfig, _ path: String, refused: [NameOwners.Refusal]) -> (
        added: TenantConfig?, problem: String?
    ) {
        let problem = refused.first.map { "\(path): \($0.message)" }
        if refused.contains(where: { $0.rejectsFile(config) }) { return (nil, problem) }
        var rest = tenant
        rest.domains.removeAll { domain in refused.contains { $0.disputedDomain == domain.lowercased() } }
        if let error = add(rest, path) { return (nil, error.message) }
        return (rest, problem)
    }
}
