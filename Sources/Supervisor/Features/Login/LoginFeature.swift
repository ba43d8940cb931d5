// Visitors' logins as a feature of the node.

import PikoControl
import PikoFeatureSeam

extension LoginService: NodeFeature {
    func receive(_ request: FeatureRequest, from process: WorkerProcess) {
        if case .login(let question) = request { ask(question, from: process.link) }
    }

    /// New logins wait in the workers, which ask the next program.
    func pause(_ scope: PauseScope) { isPaused = scope == .everything }

    /// A provider redeems a login's code only once.
    var unfinishedWork: UnfinishedWork? { isBusy ? .brief : nil }
}
