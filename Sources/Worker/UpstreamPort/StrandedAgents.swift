// An original agent loses its session before it knows whether it can reach another node. Its URL may name only this node, or its load
// balancer may be slow. So a draining node takes it back if its endpoint stays without an agent.
//
// Our own agent keeps its session until it has another. But if it has none, its proxy may choose the drained node again and again.

import PikoBase
import PikoControl

/// Asks the supervisor about the endpoints of agents that come to a draining node.
final class StrandedAgents {
    private struct Question {
        let isOurs: Bool
        let done: (_ isStranded: Bool) -> Void
    }

    private let supervisor: SupervisorLink
    /// Each belongs to a connection, so the port's limits bound them.
    private var waiting: [ExactName: [Question]] = [:]

    /// An original agent's first three attempts, which take 0.3 s, may find another node. Its fourth comes before requests stop waiting.
    private static let strandedTimes = Duration.milliseconds(500)...Duration.seconds(30)
    /// How long an agent that was taken back stays before it is sent away again.
    static let stayTime = Duration.seconds(60)

    init(_ supervisor: SupervisorLink) { self.supervisor = supervisor }

    func ask(about endpoint: String, isOurs: Bool, done: @escaping (_ isStranded: Bool) -> Void) {
        waiting[ExactName(endpoint), default: []].append(Question(isOurs: isOurs, done: done))
        supervisor.send(.lookup(endpoint: endpoint))
    }

    /// `lostFor`: how long the endpoint has had no agent at any node. `admitsOurs`: the supervisor's verdict on our own agents.
    func answered(_ endpoint: String, lostFor: Duration?, admitsOurs: Bool) {
        guard !waiting.isEmpty, let questions = waiting.removeValue(forKey: ExactName(endpoint)) else { return }
        let admitsOriginal = lostFor.map { Self.strandedTimes.contains($0) } ?? false
        for question in questions { question.done(question.isOurs ? admitsOurs : admitsOriginal) }
    }
}
