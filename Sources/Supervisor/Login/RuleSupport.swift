// Keeps new rules out while a node or worker runs that would not enforce them: it would serve its own agents unprotected.

import PikoConfig
import PikoControl

/// Decides whether a reload may add rules.
enum RuleSupport {
    /// Throws if the reload adds or changes a rule. Removing rules is always allowed.
    static func check(_ new: ServerConfig, after old: ServerConfig, oldNodes: [String], workers: [WorkerProcess]) throws(ConfigError) {
        let oldWorkers = workers.filter { $0.link.hasGreeted && !$0.link.features.contains(ControlFeatures(field: .login)) }
        guard !oldNodes.isEmpty || !oldWorkers.isEmpty, !rules(of: new).isSubset(of: rules(of: old)) else { return }
        guard oldNodes.isEmpty else {
            let names = oldNodes.prefix(5).joined(separator: ", ")
            throw ConfigError("endpoints: rules can't be added or changed while a node runs a version without them; upgrade \(names)")
        }
        throw ConfigError(
            """
            endpoints: rules can't be added or changed while worker \(oldWorkers[0].worker) from before the upgrade runs; wait until \
            it has ended, or set reload.drain_timeout
            """)
    }

    private static func rules(of config: ServerConfig) -> Set<String> {
        Set(
            config.rules.endpoints.map(\.settingText)
                + config.upstream.tenants.flatMap { tenant in tenant.endpoints.map { "\(tenant.id) \($0.settingText)" } })
    }
}
