// Reads the tenants in files for `piko tenants import`: those of the running node, or those that the command's flags name.

import PikoConfig
import PikoHelpers
import PikoJSON
import PikoNodeState
import PikoReactor
import PikoServerSettings

/// Any mistake fails the whole reading, so that no tenant is stored without a key or a guard.
struct TenantSource {
    private(set) var tenants: [TenantConfig] = []
    /// What the operator must do to remove the settings.
    private(set) var places: [String] = []
    private var values = SettingValues()
    /// The contents of key files that the node has sent, by their names in `values`.
    private var sentFiles: [String: [UInt8]] = [:]
    private var workingFolder = ProgramEnvironment.workingDirectory ?? "/"
    private var home = HomeFolder(ProgramEnvironment.variables)
    private var variables: [String: String]?

    /// `node`: the answer to the command `tenant-files`, or to `backup`.
    init(_ invocation: Invocation, node: JSONValue) throws {
        let names = Set((CommonFlags.all + ServerConfig.keys.map(FlagSpec.init)).map(\.name))
        let own = Invocation(command: .serverCheck, flags: invocation.flags.filter { names.contains($0.name) })
        if own.flags.contains(where: { $0.name != "server.control-socket" }) { try take(flags: own) }
        if values.tenantKeys.isEmpty { try take(node: node) }
        try readList()
        try readFolder()
        var seen: Set<String> = []
        for tenant in tenants where !seen.insert(tenant.id).inserted {
            throw ConfigError("the tenant \(tenant.id) is defined twice; remove one of the two")
        }
    }

    private mutating func take(flags: Invocation) throws {
        let environment = ProgramEnvironment.variables
        _ = try ConfigurationFile.load(ServerConfig.self, flags, environment: environment)
        let stored = try StoredSettings(flags, environment: environment)
        values = stored.localised.merging(stored.own)
        variables = flags.expandsEnvironment ? environment : nil
        places = ["Remove \(values.tenantKeys.joined(separator: " and ")) from the server's settings, and run piko server reload."]
    }

    private mutating func take(node: JSONValue) throws {
        if let mistake = node["mistake"]?.string { throw ConfigError(mistake) }
        let inFolder = Invocation(command: .manage, flags: [FlagValue(name: "server.state-dir", value: node.text("state_dir"))])
        let stored = try StoredSettings(inFolder, environment: [:])
        var own: SettingValues
        if let text = node["own"]?.string {
            own = try SettingValues(ConfigFile(name: "the server's settings", bytes: Array(text.utf8)))
            places = node["places"]?.allStrings ?? []
        } else {
            let bundle = try SettingsBundle(json: node["settings"] ?? .null)
            own = bundle.values
            sentFiles = bundle.files
            places = own.tenantKeys.filter { !stored.node.tenantKeys.contains($0) }.map {
                "Remove \($0) from the server's configuration file or flags, and run piko server reload."
            }
            places += stored.tenantPlaces(given: inFolder)
        }
        own = own.filter { SettingValues.isKey($0, in: TenantFile.keys) }
        values = stored.localised.merging(own)
        workingFolder = node.text("working_dir")
        home = HomeFolder(["HOME": node.text("home")])
        variables = nil
        if case .object(let members)? = node["environment"] {
            variables = Dictionary(members.map { ($0.name, $0.value.string ?? "") }) { $1 }
        }
    }

    private func whole(_ path: String) -> String { path.hasPrefix("/") ? path : "\(workingFolder)/\(path)" }

    private func read(_ path: String, bytesMax: Int) throws(SystemError) -> [UInt8] {
        if let bytes = sentFiles[path] { return bytes }
        return try FileContents.readFile(whole(path), bytesMax: bytesMax)
    }

    /// The list is read without `upstream.tenant_defaults`, so that later defaults still reach its tenants.
    private mutating func readList() throws {
        let list = ConfigFile(name: "the server's settings", bytes: values.under(TenantFile.listKey).yaml)
        let config = try ServerConfig.given(Invocation(command: .serverCheck), stored: [list], file: nil, environment: [:]).value
        for var tenant in config.upstream.tenants {
            try tenant.auth.readFiles("\(TenantFile.listKey).\(tenant.id).auth", read)
            try tenant.proxyAuth.readFiles("\(TenantFile.listKey).\(tenant.id).proxy_auth", read)
            try refuseCopiedKeySet(of: tenant)
            tenants.append(tenant)
        }
    }

    /// A node deletes its copy of a shared setting's file together with that setting.
    private func refuseCopiedKeySet(of tenant: TenantConfig) throws(ConfigError) {
        for path in [tenant.auth, tenant.proxyAuth].compactMap(\.jwks.filePath) {
            let parts = path.split(separator: "/").suffix(2)
            guard parts.first == "files", parts.last?.count == 64 else { continue }
            let cure = "put the key set at a path that all nodes have, and import a file that names it, with --config.path"
            throw ConfigError("the key set of \(tenant.id) is a copy that goes with \(TenantFile.listKey); \(cure)")
        }
    }

    private mutating func readFolder() throws {
        let folder = values[TenantFile.folderKey]
        if folder.isEmpty { return }
        for name in try FileContents.names(in: whole(folder)).sorted() {
            guard let id = TenantFile.tenant(of: name) else { continue }
            let tenant = try TenantFile.read("\(folder)/\(name)", tenant: id, environment: variables, home: home, read)
            tenants.append(tenant)
        }
    }
}
