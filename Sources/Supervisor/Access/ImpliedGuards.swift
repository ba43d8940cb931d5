// The guards that the settings don't spell out.

import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoServerSettings
import PikoTelemetry

/// Lists each `InheritedGuard` as a problem.
final class ImpliedGuards: NodeFeature {
    private let lifecycle: Lifecycle
    /// Nil after a change of the configuration.
    private var known: [InheritedGuard]?
    private var since: UInt64?

    private static let problemsMax = 20

    init(lifecycle: Lifecycle) { self.lifecycle = lifecycle }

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
}
