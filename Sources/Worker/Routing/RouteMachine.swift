// Decides where a request goes: to an agent of this worker, to another worker, to another node, or nowhere. Pure: an event and the
// facts go in, one decision comes out. The proxy port does what it says, and reports what came of it as the next event.
//
//     arrived ──► deciding ──► serving ──── broke, declined ────► deciding
//                  │  ▲  │
//                  │  │  └──► over: the client moved to another worker, or was refused
//                  ▼  │
//                 waiting: for the supervisor's answer, for a stream, for an agent, for a connection to a node
//
// Affinity is one of the facts (`RouteTarget.listener`). The machine keeps no state for it.
//
// Invariants: a request that waits has a deadline. One that another node sent goes to no other node, and one that a worker relayed goes
// on to at most one more. Each failure either uses up an attempt, a node or the timeout, so that every request ends.

import PikoBase
import PikoControl

/// What happened to a request.
enum RouteEvent: Equatable, Sendable {
    case arrived
    /// The supervisor said who has the endpoint.
    case routesKnown
    /// The supervisor is asked too much; it was not asked.
    case questionRefused
    /// No agent of this worker takes a stream. `mayOpen`: one will, when another stream ends.
    case noStream(mayOpen: Bool)
    /// A stream may open now, or its agent left.
    case streamMayOpen
    /// An agent may be back.
    case agentMayBeBack
    /// Too many requests wait.
    case waitRefused
    /// The other worker can't be reached.
    case siblingUnreachable
    /// The other worker has no agent any more, and did not try.
    case siblingDeclined
    /// What served it broke before it answered, and the request may be sent again.
    case broke
    /// The agent could not reach its service.
    case unreached
    /// No other node is left to try.
    case nodesExhausted
    /// The node can't be reached.
    case nodeUnreachable
    /// The node has no agent any more, or the connection to it broke.
    case nodeDeclined
    /// The time for which the request waits is over.
    case timeOver
}

/// What to do with a request.
enum RouteDecision: Equatable, Sendable {
    /// Nothing: the event came too late.
    case stay
    /// One of this worker's agents serves it.
    case serveHere
    /// It goes over the connection on which its client has logged in.
    case followLogin
    /// Ask the supervisor who has the endpoint.
    case ask
    /// The client's socket goes to that worker.
    case move(to: UInt32)
    /// The client stays; that worker serves the request.
    case relay(to: UInt32)
    /// Another node serves it.
    case sendToNode
    case waitForStream
    /// An agent went away at `lostAt` and may come back; `timeOver` is due at `until`.
    case waitForAgent(lostAt: Instant, until: Instant)
    /// The same for the client's listener. The endpoint may have other agents meanwhile.
    case waitForListener(until: Instant)
    case refuse(RouteRefusal)
}

/// Why a request is not served.
enum RouteRefusal: Equatable, Sendable {
    /// No agent listens. The client gets 502.
    case noAgent
    /// No answer, stream or connection came in time. The client gets 504.
    case timedOut
    /// No agent reaches its service. The client gets what the last one said.
    case unreached
    /// The worker that relayed the request looks elsewhere.
    case backToSibling
    /// The node that sent the request looks elsewhere.
    case backToNode
}

/// The way of one request. Made anew for each.
struct RouteMachine: Sendable {
    /// Whether another worker relays the request here.
    enum Relaying: Sendable {
        case none
        case once
        /// It is not relayed again.
        case last
    }

    /// Whether another node sent the request.
    enum Hop: Sendable {
        case none
        case proven
        /// It says so, but its proof is too old.
        case stale
    }

    private enum State: Sendable {
        case deciding
        case serving
        /// `isOptional`: this worker's agents may serve the request if the supervisor can't be asked.
        case asking(isOptional: Bool)
        case waitingForStream
        /// `pollsUntil` is set if no notice may come. Until then, each `timeOver` starts a new round.
        case waitingForAgent(pollsUntil: Instant?)
        case waitingForNode
        case over
    }

    /// What the request has found out since it last waited for an agent.
    private struct Round: Sendable {
        /// How often agents of this worker were tried.
        var ownAttempts = 0
        var declines = 0
        /// When this worker's agents took no stream, and would not before long: their sessions are about to end.
        var stoppedAt: Instant?
        /// Whether the supervisor's answer is newer than what went wrong last.
        var isAnswered = false
        var areNodesExhausted = false
        /// Whether an agent could not reach its service: who asks next is told so, and waits for nobody.
        var wasUnreached = false
        /// Whether a node declined that has an agent, as this node thought: the agent is on its way elsewhere, most likely.
        var wasDeclinedByNode = false

        /// Whether an agent was not where the routes said.
        var hasOutdatedRoutes: Bool { wasDeclinedByNode || stoppedAt != nil || declines >= RouteMachine.declinesMax }
    }

    /// How long a session may be on its way from one worker to another.
    static let moveTime = Duration.seconds(5)
    /// How long a request waits before it looks again, when what it knew turned out to be out of date.
    static let declinedTime = Duration.milliseconds(200)
    /// A request that was declined so often waits for an agent.
    static let declinesMax = 2

    let relaying: Relaying
    let hop: Hop
    private var state = State.deciding
    private var round = Round()
    /// When the timeout with an agent that went away ends.
    private var waitDeadline: Instant?

    init(relaying: Relaying = .none, hop: Hop = .none) {
        self.relaying = relaying
        self.hop = hop
    }

    var isAnswered: Bool { round.isAnswered }
    var wasUnreached: Bool { round.wasUnreached }

    /// Whether the request has waited for an agent that did not come back.
    var hasWaited: Bool { waitDeadline != nil }

    /// Whether all is tried afresh after the event: an agent may be back, or a node that declined may have one again.
    func startsAfresh(_ event: RouteEvent, at now: Instant) -> Bool {
        switch (event, state) {
        case (.agentMayBeBack, .waitingForAgent): true
        case (.timeOver, .waitingForAgent(let pollsUntil?)): now < pollsUntil
        default: false
        }
    }

    /// Begins again, for another endpoint. `isAnswered`: the supervisor has nothing more to say about it.
    mutating func restart(isAnswered: Bool) {
        state = .deciding
        round.isAnswered = isAnswered
    }

    /// What to do next. Called for every event, and decides every request's way.
    mutating func next(
        _ event: RouteEvent, _ facts: RouteFacts, using random: inout some RandomNumberGenerator
    ) -> RouteDecision {
        guard isExpected(event) else { return .stay }
        let decision: RouteDecision
        if startsAfresh(event, at: facts.now) {
            round = Round()
            decision = decide(facts, using: &random)
        } else {
            decision = take(event, facts) ?? decide(facts, using: &random)
        }
        note(decision, facts)
        return decision
    }

    /// Whether the event can still concern the request.
    private func isExpected(_ event: RouteEvent) -> Bool {
        switch (event, state) {
        case (_, .over), (.timeOver, .serving): false
        case (.arrived, _), (.timeOver, _), (.noStream, _), (.broke, _), (.unreached, _): true
        case (.siblingUnreachable, _), (.siblingDeclined, _), (.nodeDeclined, _): true
        case (.routesKnown, .asking), (.questionRefused, .asking): true
        case (.streamMayOpen, .waitingForStream): true
        case (.agentMayBeBack, .waitingForAgent), (.waitRefused, .waitingForAgent): true
        case (.nodesExhausted, .waitingForNode), (.nodeUnreachable, .waitingForNode): true
        default: false
        }
    }

    /// Records the event. Returns a decision if the event leaves no way to choose.
    private mutating func take(_ event: RouteEvent, _ facts: RouteFacts) -> RouteDecision? {
        switch event {
        case .arrived: break
        case .routesKnown: round.isAnswered = true
        case .questionRefused:
            guard canServeWithoutAnswer(facts) else { return withoutAgent(facts) }
            round.isAnswered = true
        case .siblingUnreachable: return withoutAgent(facts)
        case .noStream(let mayOpen):
            round.ownAttempts -= 1
            // The busy connections may carry endless responses, and the sender can try the node that has the session.
            let goesBack = hop != .none && facts.tunnels == 0
            if mayOpen, !goesBack { return .waitForStream }
            round.stoppedAt = facts.now
        case .streamMayOpen, .broke, .agentMayBeBack: round.isAnswered = false
        case .waitRefused: waitDeadline = facts.now
        case .siblingDeclined:
            round.isAnswered = false
            round.declines += 1
            // The table has an agent there, but nothing is behind it: it is about to come back, most likely.
            if round.declines >= Self.declinesMax { return withoutAgent(facts, lostAt: facts.now) }
        case .unreached:
            round.wasUnreached = true
            if facts.target.agent == nil, !facts.target.isListener { return afterUnreached(facts) }
        case .nodesExhausted:
            round.areNodesExhausted = true
            if round.wasUnreached, facts.target.agent == nil { return .refuse(.unreached) }
        case .nodeUnreachable: round.wasDeclinedByNode = true
        case .nodeDeclined:
            round.isAnswered = false
            round.wasDeclinedByNode = true
        case .timeOver: return giveUpWaiting(facts)
        }
        return nil
    }

    /// Enters the state that follows from the decision.
    private mutating func note(_ decision: RouteDecision, _ facts: RouteFacts) {
        switch decision {
        case .stay: break
        case .serveHere:
            state = .serving
            round.ownAttempts += 1
        case .relay, .followLogin: state = .serving
        case .ask: state = .asking(isOptional: facts.target.isListener)
        case .sendToNode: state = .waitingForNode
        case .waitForStream: state = .waitingForStream
        case .waitForAgent: state = .waitingForAgent(pollsUntil: mustPoll(facts) ? waitDeadline : nil)
        case .waitForListener: state = .waitingForAgent(pollsUntil: .never)
        case .move, .refuse: state = .over
        }
    }

    // MARK: Rules

    private mutating func decide(_ facts: RouteFacts, using random: inout some RandomNumberGenerator) -> RouteDecision {
        switch facts.target {
        case .anyAgent, .turn: chooseWay(facts, using: &random)
        case .listener(let site): reachListener(at: site, facts)
        case .login: .followLogin
        }
    }

    /// Any of the endpoint's agents may serve the request.
    private mutating func chooseWay(_ facts: RouteFacts, using random: inout some RandomNumberGenerator) -> RouteDecision {
        if facts.needsTunnelCount, !facts.isServedHere, !round.isAnswered { return .ask }
        if relaying != .none, facts.isServedHere || !facts.hasBody || relaying == .last {
            // The worker that relayed a request without a body looks again itself. One with a body may have sent some of it, so this
            // worker sends it on: its session moved away while the request was on its way.
            return facts.isServedHere && round.stoppedAt == nil ? .serveHere : withoutAgent(facts)
        }
        // A request whose agent broke tries each session of this worker once, and then the other workers.
        let avoidsOwn = round.ownAttempts > 0 && round.ownAttempts >= max(facts.tunnels, facts.hasIdleData ? 2 : 0)
        let isServed = !avoidsOwn && round.stoppedAt == nil && (facts.tunnels > 0 || facts.hasIdleData)
        let isLastResort = facts.isServedHere && round.stoppedAt == nil
        if facts.areUnhealthy || facts.areSilent, facts.isInCluster, facts.workers == nil, !round.isAnswered { return .ask }
        if facts.areSilent, afterUnreached(facts) == .sendToNode { return .sendToNode }
        if facts.areUnhealthy {
            round.wasUnreached = true
            return afterUnreached(facts)
        }
        if case .turn(let agent) = facts.target, round.stoppedAt == nil { return serve(by: agent, facts) }
        guard let workers = facts.workers else {
            if isServed { return .serveHere }
            if !round.isAnswered { return .ask }
            return isLastResort ? .serveHere : withoutAgent(facts)
        }
        if isServed {
            // Before its first data connection a worker has nothing of the agents that open them.
            guard facts.isUnplaced, workers.contains(where: { $0.plainTunnels > 0 }),
                let other = SiblingChoice.surplus(
                    own: facts.plainTunnels, route: workers, self: facts.worker, workers: facts.workerCount, using: &random)
            else { return .serveHere }
            return .move(to: other)
        }
        let hasNodes = hop == .none && !round.areNodesExhausted && facts.hasNodes
        // A sibling's data connections count only if this node has no session. They are foreign then, unless that session is moving.
        let isDataUsable = !facts.hasSeveralTunnels || facts.hasEndingWorkers
        if let other = SiblingChoice.other(
            workers, self: facts.worker, workers: facts.workerCount, withData: isDataUsable && !hasNodes, using: &random)
        {
            return serve(at: other, facts, workers)
        }
        if hasNodes { return .sendToNode }
        if facts.hasEndingWorkers {
            return wait(facts, since: facts.lostAt ?? facts.now, atLeast: Self.moveTime) ?? withoutAgent(facts)
        }
        return isLastResort ? .serveHere : withoutAgent(facts)
    }

    /// Only the client's listener may serve the request.
    private mutating func reachListener(at site: ListenerSite, _ facts: RouteFacts) -> RouteDecision {
        switch site {
        case .unknown: return .ask
        case .agent(let agent): return round.stoppedAt == nil ? serve(by: agent, facts) : withoutAgent(facts)
        case .otherNode where !round.areNodesExhausted: return .sendToNode
        case .reconnecting(let deadline):
            // No notice comes when a node is reachable again, or when a sibling's session begins to serve.
            return .waitForListener(until: min(deadline, facts.now + Self.declinedTime))
        case .notHere: return .refuse(relaying == .none ? .backToNode : .backToSibling)
        case .otherNode, .nowhere:
            if facts.areUnhealthy { round.wasUnreached = true }
            // A node may have agents that it has not announced.
            let decision = afterUnreached(facts)
            return round.wasUnreached || decision == .sendToNode ? decision : withoutAgent(facts)
        }
    }

    /// What this worker knows may be out of date, but it is enough to serve a sticky client.
    private func canServeWithoutAnswer(_ facts: RouteFacts) -> Bool {
        if facts.target.isListener { return true }
        guard case .asking(let isOptional) = state else { return false }
        return isOptional && facts.isServedHere
    }

    private mutating func giveUpWaiting(_ facts: RouteFacts) -> RouteDecision {
        switch state {
        case .waitingForAgent:
            waitDeadline = facts.now
            return withoutAgent(facts)
        default: return .refuse(.timedOut)
        }
    }

    /// The agent gets the request: where it is, or through the worker that has it.
    private func serve(by agent: AgentSite, _ facts: RouteFacts) -> RouteDecision {
        guard case .at(let other, let isDirect) = agent else { return .serveHere }
        return (facts.becomesStream ? facts.canMove : facts.isUnplaced && !isDirect) ? .move(to: other) : .relay(to: other)
    }

    /// None of this node's agents reaches its service. Those of others may.
    private func afterUnreached(_ facts: RouteFacts) -> RouteDecision {
        hop == .none && relaying == .none && !round.areNodesExhausted && facts.hasNodes ? .sendToNode : .refuse(.unreached)
    }

    private mutating func serve(at other: UInt32, _ facts: RouteFacts, _ workers: [RouteEntry]) -> RouteDecision {
        // The agent has left; its remaining data connections are about to close.
        if hop != .proven, workers.allSatisfy({ $0.tunnels == 0 }), let lostAt = facts.lostAt, let wait = wait(facts, since: lostAt) {
            return wait
        }
        // Data connections of the endpoint will come to this worker as well, so that its clients stay.
        let moves = facts.canMove && (facts.becomesStream || !facts.isDirect)
        return moves ? .move(to: other) : .relay(to: other)
    }

    /// Nobody serves the endpoint at the moment.
    private mutating func withoutAgent(_ facts: RouteFacts, lostAt: Instant? = nil) -> RouteDecision {
        if relaying != .none {
            // The other worker can't send a body again, so it stays here for as long as an agent may come back. But a node can, and
            // the agent may come back at another node.
            if facts.hasBody, hop == .none, let lostAt = lostAt ?? facts.lostAt ?? round.stoppedAt, let wait = wait(facts, since: lostAt) {
                return wait
            }
            return .refuse(.backToSibling)
        }
        if hop != .none { return .refuse(.backToNode) }
        let lostAt = lostAt ?? facts.lostAt ?? round.stoppedAt ?? (round.wasDeclinedByNode ? facts.now : nil)
        if let lostAt, let wait = wait(facts, since: lostAt) { return wait }
        return .refuse(.noAgent)
    }

    /// Waits for an agent that went away at `lostAt`; nil: that is too long ago.
    private mutating func wait(_ facts: RouteFacts, since lostAt: Instant, atLeast: Duration = .zero) -> RouteDecision? {
        let deadline = min(lostAt + max(facts.reconnectWait, atLeast), waitDeadline ?? .never)
        guard facts.isStaying, facts.now < deadline else { return nil }
        waitDeadline = deadline
        return .waitForAgent(lostAt: lostAt, until: mustPoll(facts) ? min(deadline, facts.now + Self.declinedTime) : deadline)
    }

    /// Whether nobody may wake a waiting request: the supervisor would not report a new agent, or its report may have been overtaken.
    private func mustPoll(_ facts: RouteFacts) -> Bool { !facts.hasCurrentAnswer || round.hasOutdatedRoutes }
}
