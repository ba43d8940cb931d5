// Tells an operator where a node's settings name tenants in files. Pure.

package import PikoConfig
internal import PikoServerSettings

extension StoredSettings {
    /// One instruction for each place. `invocation`: the one that these settings were read with.
    package func tenantPlaces(given invocation: Invocation) -> [String] {
        var places: [String] = []
        if invocation.flags.contains(where: { $0.name == "upstream.tenants-dir" }) {
            places.append("Restart the server without the flag --upstream.tenants-dir.")
        }
        let inFile = given.tenantKeys.filter { places.isEmpty || $0 != TenantFile.folderKey }
        places += inFile.map { "Remove \($0) from \(invocation.configPath ?? "the configuration file"), and run piko server reload." }
        places += node.tenantKeys.map { "Remove \($0) from \(folder)/\(Self.nodeName), and run piko server reload." }
        if !shared.tenantKeys.isEmpty {
            places.append("Remove upstream.tenants from the shared settings: echo 'upstream: {tenants: null}' | piko server apply -")
        }
        return places
    }
}

extension SettingValues {
    /// The keys that name tenants in files.
    package var tenantKeys: [String] {
        let hasList = texts.keys.contains { $0.hasPrefix(TenantFile.listKey + ".") }
        return (hasList ? [TenantFile.listKey] : []) + (self[TenantFile.folderKey].isEmpty ? [] : [TenantFile.folderKey])
    }
}
