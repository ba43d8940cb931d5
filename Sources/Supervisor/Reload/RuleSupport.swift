// Keeps new rules out while a node or worker runs that would not enforce them: it would serve its own agents unprotected.

import PikoConfig
import PikoControl
import PikoServerSettings

/// Decides whether a reload or an upgrade may add rules.
enum RuleSupport {
    /// Throws if the new configuration adds or changes a rule. Removing rules is always allowed.
    static func check(_ new: ServerConfig, after old: ServerConfig, oldNodes: [String], workers: [(UInt32, ControlFeatures)])
        throws(ConfigError)
    {
        let oldWorkers = workers.filter { !$0.1.contains(ControlFeatures(field: .login)) }
        guard !oldNodes.isEmpty || !oldWorkers.isEmpty, !rules(of: new).isSubset(of: rules(of: old)) else { return }
        guard oldNodes.isEmpty else {
            let names = oldNodes.prefix(5).joined(separator: ", ")
            throw ConfigError("endpoints: rules can't be added or changed while a node runs a version without them; upgrade \(names)")
        }
        throw ConfigError(
            """
            endpoints: rules can't be added or changed while worker \(oldWorkers[0].0) runs a version without them; upgrade without \
            the rules, wait until the old workers have ended, and then reload
            """)
    }

    private static func rules(of config: ServerConfig) -> Set<String> {
        Set(
            config.rules.endpoints.map(\.settingText)
                + config.upstream.tenants.flatMap { tenant in tenant.endpoints.map { "\(tenant.id) \($0.settingText)" } })
    }
}
