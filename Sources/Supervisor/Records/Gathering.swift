// Collects one result from each of several nodes.

import PikoRecords

/// The results, by node.
struct Gathering<Answer> {
    private(set) var answers: [String: Answer] = [:]
    private(set) var failures: [String: CallFailure] = [:]

    /// Starts all calls at once. Without nodes, `done` runs before this returns.
    static func ask(
        _ nodes: [String], _ call: (String, @escaping (Result<Answer, CallFailure>) -> Void) -> Void, done: @escaping (Self) -> Void
    ) {
        var gathering = Self()
        let asked = Set(nodes)
        if asked.isEmpty { return done(gathering) }
        for node in asked {
            call(node) { result in
                switch result {
                case .success(let answer): gathering.answers[node] = answer
                case .failure(let failure): gathering.failures[node] = failure
                }
                if gathering.answers.count + gathering.failures.count == asked.count { done(gathering) }
            }
        }
    }
}
