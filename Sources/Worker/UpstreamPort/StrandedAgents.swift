// An original agent loses its session before it knows whether it can reach another node. Its URL may name only this node, or its load
// balancer may be slow. So a draining node takes it back if its endpoint stays without an agent.
//
// Our own agent keeps its session until it has another. But if it has none, its proxy may choose the drained node again and again.
// `DrainRefusals` decides about it.

import PikoBase
import PikoControl
import PikoReactor
import PikoTelemetry

/// Decides which agents a draining node admits. It asks the supervisor about their endpoints.
final class StrandedAgents {
    private struct Question {
        /// Nil for an original agent.
        let attempt: DrainRefusals.Attempt?
        let done: (_ isStranded: Bool) -> Void
    }

    private let loop: Loop
    private let supervisor: SupervisorLink
    private let routes: RouteTable
    private let siblings: SiblingTable
    private let telemetry: WorkerTelemetry
    /// Each belongs to a connection, so the port's limits bound them.
    private var waiting: [ExactName: [Question]] = [:]
    private var refusals = DrainRefusals()

    /// An original agent's first three attempts, which take 0.3 s, may find another node. Its fourth comes before requests stop waiting.
    private static let strandedTimes = Duration.milliseconds(500)...Duration.seconds(30)
    /// How long an agent that was taken back stays before it is sent away again.
    static let stayTime = Duration.seconds(60)

    init(_ loop: Loop, supervisor: SupervisorLink, routes: RouteTable, siblings: SiblingTable, telemetry: WorkerTelemetry) {
        self.loop = loop
        self.supervisor = supervisor
        self.routes = routes
        self.siblings = siblings
        self.telemetry = telemetry
    }

    /// Refusals of an earlier drain say nothing about this one.
    func drainBegan() { refusals = DrainRefusals() }

    /// A sibling has refused the listener.
    func noteRefusal(of listener: UInt32, _ endpoint: String) {
        if !refusals.count(listener, of: endpoint, now: loop.now) { telemetry.count(stream: .noticesDropped) }
    }

    /// `attempt` is nil for an original agent.
    func ask(about endpoint: String, attempt: DrainRefusals.Attempt?, done: @escaping (_ isStranded: Bool) -> Void) {
        waiting[ExactName(endpoint), default: []].append(Question(attempt: attempt, done: done))
        supervisor.send(.lookup(endpoint: endpoint))
    }

    /// `lostFor`: how long the endpoint has had no agent at any node. `admitsOurs`: no node serves it, and this one may do so.
    func answered(_ endpoint: String, lostFor: Duration?, admitsOurs: Bool) {
        guard !waiting.isEmpty, let questions = waiting.removeValue(forKey: ExactName(endpoint)) else { return }
        let admitsOriginal = lostFor.map { Self.strandedTimes.contains($0) } ?? false
        let hasSession = routes.known(endpoint)?.route?.contains { $0.tunnels > 0 } ?? false
        let service: DrainRefusals.Service = admitsOurs ? .nowhere : hasSession ? .here : .elsewhere
        for question in questions {
            question.done(question.attempt.map { admits($0, served: service) } ?? admitsOriginal)
        }
    }

    private func admits(_ attempt: DrainRefusals.Attempt, served service: DrainRefusals.Service) -> Bool {
        let verdict = refusals.judge(attempt, served: service, now: loop.now)
        if verdict == .refuseAndCount { siblings.tellAll(AgentNotice(attempt.endpoint, .drainRefused(listener: attempt.listener))) }
        return verdict == .admit
    }
}
