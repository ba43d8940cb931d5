// The guards that the settings don't spell out, and that the previous release would not enforce.

import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoServerSettings
import PikoTelemetry

/// Lists each `InheritedGuard` as a problem, and finds what keeps a node from going back.
final class ImpliedGuards: NodeFeature {
    private let lifecycle: Lifecycle
    private let guards: GuardTable
    /// Nil after a change of the configuration.
    private var known: [InheritedGuard]?
    private var since: UInt64?

    private static let problemsMax = 20

    init(lifecycle: Lifecycle, guards: GuardTable) {
        self.lifecycle = lifecycle
        self.guards = guards
    }

    func configurationChanged() { known = nil }

    private var inherited: [InheritedGuard] {
        let found = known ?? InheritedGuard.all(in: lifecycle.setup.config)
        known = found
        return found
    }

    var problems: [Problem] {
        let start = since ?? StateFolder.now
        since = inherited.isEmpty ? nil : start
        return inherited.prefix(Self.problemsMax).map { Problem(.configuration, .warning, since: start, $0.warning) }
    }

    var rollbackObstacles: [RollbackObstacle] {
        let config = lifecycle.setup.config
        var found: [RollbackObstacle] = []
        if let port = config.proxy.ports.first(where: \.lacksTenants) {
            let fault = "opens private tenants at the SNI port \(port.address.numbers.lowerBound)"
            found.append(RollbackObstacle(fault: fault, cure: "give that entry of proxy.ports tenants: public"))
        }
        // The node's own list may hide the cluster's, whose guards apply all the same.
        let hidden = guards.lists.filter { $0.source == .shared }.flatMap {
            InheritedGuard.all(in: $0.entries, key: "endpoints", hasDomain: !config.server.domain.isEmpty)
        }
        if let entry = inherited.first ?? hidden.first {
            let fault = "serves \"\(entry.match)\" (\(entry.key)) without the guard of \"\(entry.guardMatch)\""
            found.append(RollbackObstacle(fault: fault, cure: "repeat the guard in that entry"))
        }
        return found
    }
}
