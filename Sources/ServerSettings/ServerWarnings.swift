// The valid settings of a server that are probably security mistakes.

public import PikoConfig

extension ServerConfig {
    public var warnings: [ConfigWarning] {
        // Only the first warnings are logged, and shared keys matter most.
        sharedKeyWarnings + rules.keyWarnings + ACMEWarnings.all(self) + weakSecrets
    }

    /// What a change would refuse, but a start accepts. The node lists these as problems.
    package var guardProblems: [String] {
        let sharedKeys = SharedTenantKey.all(in: upstream.tenants).map(\.pair).filter(\.isStored)
        return RulesConfig.problems(self) + HostPatterns.all(in: self) + sharedKeys.map { "\($0.section): \($0.message)" }
    }

    /// A pair with a stored tenant is a listed problem instead.
    private var sharedKeyWarnings: [ConfigWarning] {
        let found = SharedTenantKey.all(in: Array(upstream.tenants.prefix { $0.source == .file }))
        return found.map { ConfigWarning(key: "upstream.tenants.\($0.index).\($0.pair.section)", message: $0.pair.message) }
    }
}
