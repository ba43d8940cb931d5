// Lets work that an exec would destroy finish before the node is handed over.
// That is the features' work, and running disconnects, which would get the upgrade's answer.

import PikoBase
import PikoFeatureSeam
import PikoReactor
import PikoTelemetry

/// Waits for slow work first. Only then does it pause everything, because users notice that.
final class RunningWork: UpgradeStep {
    private let parts: NodeParts
    private let features: [any NodeFeature]
    private let disconnects: DisconnectService
    private var deadline: Instant = .never
    private var mayRefuse: Bool = true
    private var done: ((String?) -> Void)?
    private lazy var timer: CallbackTimer = CallbackTimer(parts.loop) { [unowned self] in advance() }

    /// With the trial run and the limit of brief work, this stays below the time that `piko server upgrade` waits.
    private static let slowWorkTime: Duration = .seconds(45)
    private static let step: Duration = .milliseconds(10)

    init(_ parts: NodeParts, features: [any NodeFeature], disconnects: DisconnectService) {
        self.parts = parts
        self.features = features
        self.disconnects = disconnects
    }

    /// Calls `done` with nil once nothing runs, possibly at once. The work stays paused until `resume`. A reason means that the node
    /// must not be handed over. Without `mayRefuse`, slow work is given up instead.
    func finish(mayRefuse: Bool, done: @escaping (_ reason: String?) -> Void) {
        (self.mayRefuse, self.done, deadline) = (mayRefuse, done, parts.loop.now + Self.slowWorkTime)
        if features.contains(where: { $0.unfinishedWork != nil }) {
            parts.log.info(.server, "waiting for running logins and certificate challenges before the handover")
        }
        advance()
    }

    /// The node stays with this program.
    func resume() { for feature in features { feature.pause(.nothing) } }

    func abandon(_ reason: String) { end(reason) }

    private func advance() {
        let isLate = parts.loop.now >= deadline
        var waitsForSlowWork = false
        for case .slow(let refusal)? in features.map({ $0.unfinishedWork }) {
            if isLate, mayRefuse, let refusal { return end(refusal) }
            waitsForSlowWork = !isLate
        }
        for feature in features { feature.pause(waitsForSlowWork ? .background : .everything) }
        let isIdle = !waitsForSlowWork && !features.contains { $0.unfinishedWork == .brief } && (isLate || disconnects.runningCount == 0)
        if isIdle { end(nil) } else { timer.schedule(after: Self.step) }
    }

    private func end(_ reason: String?) {
        timer.cancel()
        done.take()?(reason)
    }
}
