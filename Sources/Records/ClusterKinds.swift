// The records that describe the cluster itself. A restore into the Helm chart replaces those of nodes, settings and keys.

extension RecordKind {
    package static let node = RecordKind("node")
    package static let settings = RecordKind("settings")
    package static let settingsField = RecordKind("settings-field")
    /// A rule of `piko rules`, by its pattern.
    package static let rule = RecordKind("rule")
    /// A restored key file of a domain, by its name. Pods would otherwise derive other keys from their new cluster key.
    package static let tokenKey = RecordKind("token-key")
}

extension RecordKey {
    package static let sharedSettings = RecordKey(.settings, "shared")
}
