// How the agent's reloads have ended: for the status, and for the commands that wait for a verdict.

internal import PikoReactor

/// Outlasts reconnects. Only a later reload changes it.
struct ReloadReport {
    /// Why the last reload was refused.
    private var failure: String?
    /// Settings whose values differ from those at the start, and take effect only with a restart.
    private var restartKeys: [String] = []
    /// Requests that came after the file was last read.
    private var waiting: [ReloadSignal] = []
    /// Requests that the current reload answers.
    private var current: [ReloadSignal] = []

    /// Further requests still cause a reload, but get no answer.
    private static let waitingMax = 64

    /// What follows the other parts of the status. The failure comes last, because it may be long.
    var statusSuffix: String {
        var text = ""
        if !restartKeys.isEmpty { text += "; a restart is needed for \(restartKeys.joined(separator: ", "))" }
        if let failure { text += "; the last reload failed: \(failure)" }
        return text
    }

    mutating func add(_ request: ReloadSignal) {
        if waiting.count < Self.waitingMax { waiting.append(request) }
    }

    /// The file is about to be read.
    mutating func began() {
        current += waiting
        waiting = []
    }

    mutating func failed(_ reason: String) {
        failure = reason
    }

    /// A revert does not read the file, so the file's failure stays.
    mutating func applied(restartKeys: [String], isRevert: Bool) {
        if !isRevert { failure = nil }
        self.restartKeys = restartKeys
    }

    /// Call it after the status has been sent, so that an asker finds the new one.
    mutating func answer() {
        let verdict: ReloadSignal.Verdict = failure != nil ? .refused : restartKeys.isEmpty ? .applied : .needsRestart
        for request in current { request.answer(verdict) }
        current = []
    }

    /// Returns the requests that this process will not answer.
    mutating func takeRequests() -> [ReloadSignal] {
        began()
        defer { current = [] }
        return current
    }
}
