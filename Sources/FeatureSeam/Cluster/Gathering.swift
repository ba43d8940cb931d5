// Collects one result from each of several nodes.

package import PikoRecords

/// The results, by node.
package struct Gathering<Answer> {
    package private(set) var answers: [String: Answer] = [:]
    package private(set) var failures: [String: CallFailure] = [:]

    /// Starts all calls at once. Without nodes, `done` runs before this returns.
    package static func ask(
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
