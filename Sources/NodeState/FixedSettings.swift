// Nodes whose own files name their peers, such as the pods of the Helm chart, all get those files from one place. There, `apply` must not
// store a setting that every node would override.

package import PikoConfig

extension StoredSettings {
    package var isConfiguredMember: Bool { !given["cluster.join"].isEmpty && !hasClusterKey }

    /// Throws if only a part of an `apply` would take effect. `local`: its keys that nodes don't share.
    package func refusePartial(_ after: SettingsBundle, before: SettingsBundle, removed: [String], local: [String]) throws(ConfigError) {
        guard isConfiguredMember else { return }
        let own = try ownSharedPart()
        let overridden = own.values.keys.filter { key in
            let (old, new) = (before.values.under(key), after.values.under(key))
            if new.texts.isEmpty { return old.texts.isEmpty && SettingValues.isKey(key, in: removed) }
            return new != old && new != own.values.under(key)
        }
        // A shared domain says that all settings are shared.
        let domain = ["server.domain"].filter { after.values[$0] != before.values[$0] }
        let keys = Set(overridden + domain + local).sorted()
        if keys.isEmpty { return }
        throw ConfigError(
            "\(keys.joined(separator: ", ")): set this in the nodes' configuration file (Helm: in the chart's values); nothing has changed")
    }
}
