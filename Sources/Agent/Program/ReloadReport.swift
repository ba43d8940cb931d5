// How the agent's reloads have ended: for the status, and for the commands that wait for an answer.

/// Outlasts reconnects. Only a later reload changes it.
struct ReloadReport {
    /// Why the last reload was refused.
    private var failure: String?
    /// Settings whose values differ from those at the start, and take effect only with a restart.
    private var restartKeys: [String] = []

    /// What follows the other parts of the status. The failure comes last, because it may be long.
    var statusSuffix: String {
        var text = ""
        if !restartKeys.isEmpty { text += "; a restart is needed for \(restartKeys.joined(separator: ", "))" }
        if let failure { text += "; the last reload failed: \(failure)" }
        return text
    }

    /// The result of the last reload.
    var answer: ControlAnswer {
        if let failure { return .failed("the agent refused its configuration, and keeps the previous one: \(failure)") }
        if restartKeys.isEmpty { return .ok("The agent has reloaded its configuration.") }
        return .ok("The agent has reloaded, but a restart is needed for \(restartKeys.joined(separator: ", ")).")
    }

    mutating func failed(_ reason: String) {
        failure = reason
    }

    /// A revert does not read the file, so the file's failure stays.
    mutating func applied(restartKeys: [String], isRevert: Bool) {
        if !isRevert { failure = nil }
        self.restartKeys = restartKeys
    }
}
