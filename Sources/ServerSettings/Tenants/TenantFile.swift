// Tenants in files of their own (`upstream.tenants_dir`): one YAML file for each, with the keys of an element of `upstream.tenants`. The file's
// name is the tenant's name. A file with an error only affects its own tenant.

public import PikoConfig

/// Reads such files.
public enum TenantFile {
    package static let listKey = "upstream.tenants"
    package static let folderKey = "upstream.tenants_dir"
    package static let keys = [listKey, folderKey]
    package static let importNeedsDomain =
        "only a server with a domain needs an import, and this one has none; to move a single tenant, use piko tenants put"

    /// The message for one of `keys` at a server with a domain.
    package static func refusal(of key: String) -> String {
        "\(key): a server with a domain takes no tenants from files; run piko tenants import at the running server, then remove this key"
    }

    /// The tenant's name, or nil if the file isn't a tenant's: a hidden file or an editor's backup.
    public static func tenant(of file: String) -> String? {
        guard !file.hasPrefix("."), let dot = file.lastIndex(of: "."), dot != file.startIndex else { return nil }
        return [".yaml", ".yml"].contains(file[dot...].lowercased()) ? String(file[..<dot]) : nil
    }

    /// Whether someone may have meant an ignored file as a tenant's, such as "acme.json" or Notepad's "acme.yaml.txt".
    public static func isMisnamed(_ file: String) -> Bool {
        let name = file.lowercased()
        return !name.hasPrefix(".") && (!name.contains(".") || [".json", ".conf", ".yaml.txt", ".yml.txt"].contains { name.hasSuffix($0) })
    }

    /// The tenant in a file. `environment`: values for variables, or nil to leave them alone.
    public static func read<Failure: Error>(
        _ path: String, tenant id: String, environment: [String: String]?, home: HomeFolder = HomeFolder(),
        _ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]
    ) throws(ConfigError) -> TenantConfig {
        let (tenant, mistake) = try readTolerating(path, tenant: id, environment: environment, home: home, read)
        if let mistake { throw ConfigError(mistake.message) }
        return tenant
    }

    /// The same for a server, which goes on with a `ToleratedError`.
    package static func readTolerating<Failure: Error>(
        _ path: String, tenant id: String, environment: [String: String]?, home: HomeFolder,
        _ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]
    ) throws(ConfigError) -> (tenant: TenantConfig, mistake: ToleratedError?) {
        let bytes: [UInt8]
        do throws(Failure) {
            bytes = try read(path, bytesMax)
        } catch {
            throw ConfigError("\(error)")
        }
        var file = ConfigFile(name: path, bytes: bytes).normalised
        if file.isBlank { throw ConfigError("\(path): is empty") }
        if let environment { file = try EnvironmentExpansion.expand(file, environment: environment) }
        let root: YAMLNode
        do throws(YAMLError) {
            root = try YAML.read(file.bytes.span, variables: file.variables, limits: limits)
        } catch {
            throw ConfigError("\(path):\(error)")
        }
        guard textBytes(of: root) <= bytesMax else {
            throw ConfigError("\(path): is larger than \(bytesMax) bytes with its aliases and variables expanded")
        }
        var tenant = try decode(root, tenant: id, fileName: path, home: home).inFile
        if let problem = TenantRule.id(id) { throw ConfigError("\(path): its name \"\(id)\" \(problem)") }
        if tenant.id != id { throw ConfigError("\(path): id: is \"\(tenant.id)\", but the file's name is \"\(id)\"") }
        try tenant.auth.readFiles("\(path): auth", read)
        try tenant.proxyAuth.readFiles("\(path): proxy_auth", read)
        let mistakes = EmptyAllowLists.mistakes(in: root, fileName: path) + MissingDash.mistakes(in: root, fileName: path)
        return (tenant, mistakes.first)
    }

    /// The tenant that the keys describe. Reads no key files.
    public static func decode(_ root: YAMLNode, tenant id: String, fileName: String, home: HomeFolder) throws(ConfigError) -> TenantConfig {
        var tenant = TenantConfig()
        tenant.id = id
        var decoder = ConfigDecoder(schema: schema, fileName: fileName, home: home)
        try decoder.decode(root, into: &tenant)
        if let first = decoder.tolerated.first { throw ConfigError(first.message) }
        guard case .map(let entries) = root.content, entries.contains(where: { $0.key == RuleKey.endpoints }) else { return tenant }
        if let place = entries.first(where: { $0.key == RuleKey.rules })?.position {
            throw ConfigError("\(fileName):\(place.line):\(place.column): \(RuleKey.rules): \(RuleKey.conflict)")
        }
        return tenant
    }

    private static func textBytes(of node: YAMLNode) -> Int {
        switch node.content {
        case .scalar(let text, _): text.utf8.count
        case .list(let items): items.reduce(0) { $0 + textBytes(of: $1) }
        case .map(let entries): entries.reduce(0) { $0 + textBytes(of: $1.value) }
        }
    }

    public static let bytesMax = 262_144
    /// The supervisor reads a file in one step, so the work is bounded. A tenant whose lists are all full has about 5,500 values.
    private static let limits: YAMLLimits = {
        var limits = YAMLLimits()
        limits.nodesMax = 8_192
        return limits
    }()
    private static let schema = Schema<TenantConfig>(TenantConfig.settings)
}

extension ServerConfig.Upstream {
    /// Whether configuration files define tenants. Only those tenants shut out the tokens of `upstream.auth`.
    public var hasFileTenants: Bool { !tenantsFolder.isEmpty || tenants.contains { $0.source == .file } }
}

extension ServerConfig {
    /// The key that names tenants in files although the server has a domain. Ask before the stored tenants are added.
    package var unmovedTenantsKey: String? {
        guard !server.domain.isEmpty, upstream.hasFileTenants else { return nil }
        return upstream.tenantsFolder.isEmpty ? TenantFile.listKey : TenantFile.folderKey
    }

    /// Only a start goes on with such a key.
    package func refuseUnmovedTenants() throws(ConfigError) {
        if let key = unmovedTenantsKey { throw ConfigError(TenantFile.refusal(of: key)) }
    }

    /// Throws if a tenant from a file can't be used, whatever other tenants there are.
    public func check(_ tenant: TenantConfig, _ path: String) throws(ConfigError) {
        try tenant.validate("\(path): \(tenant.id)")
        if let mistake = mistakes(of: tenant, "\(path): \(tenant.id)").first { throw ConfigError(mistake.message) }
    }

    /// Gives the tenants in the main file the default limits.
    public mutating func complete(_ invocation: Invocation) throws(ConfigError) {
        for index in upstream.tenants.indices { upstream.tenants[index].limits.fill(from: upstream.tenantLimits) }
    }
}

extension TenantConfig.Limits {
    /// Takes the limits that are not set from `defaults`.
    mutating func fill(from defaults: TenantConfig.Limits) {
        if tunnelsMax.value == nil { tunnelsMax = defaults.tunnelsMax }
        if endpointsMax.value == nil { endpointsMax = defaults.endpointsMax }
        if streamsMax.value == nil { streamsMax = defaults.streamsMax }
        if requestRateMax.value == nil { requestRateMax = defaults.requestRateMax }
        if byteRateMax.value == nil { byteRateMax = defaults.byteRateMax }
    }

    /// Whether one of them is 0.
    var hasZero: Bool {
        tunnelsMax.value == 0 || endpointsMax.value == 0 || streamsMax.value == 0 || requestRateMax.value == 0 || byteRateMax.value == 0
    }
}
