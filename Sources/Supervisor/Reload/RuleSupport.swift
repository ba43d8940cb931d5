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
        if addsAffinity(new, after: old), let worker = workers.first(where: { !$0.1.contains(ControlFeatures(field: .listeners)) }) {
            throw ConfigError(
                """
                endpoints: worker \(worker.0) runs a version that can't read the key affinity; upgrade without the key, wait until the \
                old workers have ended, and then reload
                """)
        }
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

    /// A node that can't read the rule would have other rules than this one, and the two would refuse each other's requests.
    static func checkAffinity(_ new: ServerConfig, after old: ServerConfig, roster: Roster) throws(ConfigError) {
        guard addsAffinity(new, after: old), let node = roster.nodes(without: .affinity).first else { return }
        throw ConfigError("endpoints: node \(roster.label(node)) runs a version that can't read the key affinity; upgrade it first")
    }

    private static func addsAffinity(_ new: ServerConfig, after old: ServerConfig) -> Bool {
        func hasKey(_ config: ServerConfig) -> Bool {
            config.rules.endpoints.setAffinity || config.upstream.tenants.contains(where: \.endpoints.setAffinity)
        }
        return hasKey(new) && !hasKey(old)
    }

    private static func rules(of config: ServerConfig) -> Set<String> {
        Set(
            config.rules.endpoints.map(\.settingText)
                + config.upstream.tenants.flatMap { tenant in tenant.endpoints.map { "\(tenant.id) \($0.settingText)" } })
    }
}
