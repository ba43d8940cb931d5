// A node's own rules replace the cluster's list. This finds the applied guards that they would hide.

package import PikoConfig
import PikoReactor
package import PikoServerSettings

/// For `check` and a reload. A start applies both lists.
package enum AppliedGuards {
    package static func check(_ config: ServerConfig, stateFolder folder: String) throws(ConfigError) {
        let applied = try SettingValues(appliedIn: folder).rules
        let own = config.rules.endpoints
        if applied.isEmpty || own == applied { return }
        let cure = "remove the list from the node's file and flags, and change the rules with piko server apply"
        // Whoever writes `rules` expects them to add up, also with the cluster's.
        if own.addsUp { throw ConfigError("\(own.key): this node's own list would hide the cluster's; \(cure)") }
        if let hidden = LostGuards.patterns(from: applied, to: own).first {
            throw ConfigError("\(own.key): this node's own list would hide the cluster's guard for \"\(hidden)\"; \(cure)")
        }
        try FirstMatchList(own).check(after: applied)
    }
}

extension SettingValues {
    /// The shared settings that a node uses. Empty if it has none.
    package init(appliedIn folder: String) throws(ConfigError) {
        let path = "\(folder)/\(StoredSettings.sharedName)"
        var bytes: [UInt8]?
        do throws(SystemError) {
            if !folder.isEmpty { bytes = try FileContents.readFile(path, bytesMax: ConfigFile.bytesMax) }
        } catch {
            let advice = error.isTransient ? "try again" : "check the owner and mode of that file"
            if !error.isMissingFile { throw ConfigError("server.state_dir: \(error); \(advice)") }
        }
        if let bytes {
            try self.init(ConfigFile(name: path, bytes: bytes))
        } else {
            self.init()
        }
    }

    package var rules: [EndpointRule] { (texts["endpoints"] ?? []).map(GuardList.entry) }

    /// The lists of `upstream.tenants`. `prefix`: the path of the tenant, with a final dot.
    package var tenantRules: [(prefix: String, tenant: String, rules: [EndpointRule])] {
        texts.keys.filter { $0.hasSuffix(".endpoints") }.sorted().map { key in
            let prefix = String(key.dropLast("endpoints".count))
            return (prefix, self[prefix + "id"], texts[key, default: []].map(GuardList.entry))
        }
    }
}
