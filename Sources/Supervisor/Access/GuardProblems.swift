// Stored guards that don't do what they say. A change can't bring one, but an earlier release or a start accepts them.

import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoServerSettings
import PikoTelemetry

/// Lists them as problems.
final class GuardProblems: NodeFeature {
    private let lifecycle: Lifecycle
    /// Nil after a change of the configuration.
    private var known: [String]?
    private var since: UInt64?

    private static let problemsMax = 20

    init(lifecycle: Lifecycle) { self.lifecycle = lifecycle }

    func configurationChanged() { known = nil }

    var problems: [Problem] {
        let texts = known ?? Array(lifecycle.setup.config.guardProblems.prefix(Self.problemsMax))
        known = texts
        let start = since ?? StateFolder.now
        since = texts.isEmpty ? nil : start
        return texts.map { Problem(.configuration, .warning, since: start, $0) }
    }
}
