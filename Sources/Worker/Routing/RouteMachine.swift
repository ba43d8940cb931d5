// Decides where a request goes: to an agent of this worker, to another worker, to another node, or nowhere. Pure: an event and the
// facts go in, one decision comes out. The proxy port does what it says, and reports what came of it as the next event.
//
//     arrived ──► deciding ──► serving ──── broke, declined ────► deciding
//                  │  ▲  │
//                  │  │  └──► over: the client moved to another worker, or was refused
//                  ▼  │
//                 waiting: for the supervisor's answer, for a stream, for an agent, for a connection to a node
//
// Invariants: a request that waits has a deadline. One that another node sent goes to no other node, and one that a worker relayed goes
// on to at most one more. Each failure either uses up an attempt, a node or the patience, so that every request ends.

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

/// Where the agent is whose turn it is.
enum AgentSite: Equatable, Sendable {
    /// This worker can serve it.
    case here
    /// Another worker has its session. `isDirect`: its data connections will come to this worker too, so that clients need not move.
    case at(worker: UInt32, isDirect: Bool)
}

/// What a decision depends on beside the request's own past.
struct RouteFacts: Sendable {
    var now = Instant(nanoseconds: 0)
    /// The agent that the request is for; nil: there are no several to choose from, or it was at all of them.
    var agent: AgentSite?
    /// Set if the endpoint's affinity decides.
    var sticky: StickyStep?
    /// Whether there are agents, and none can serve the request: their service is not healthy, or they can't carry gRPC.
    var areUnhealthy = false
    /// Whether there are agents, and none of them answers. They are the last resort.
    var areSilent = false
    /// Whether the cluster has other nodes.
    var isInCluster = false
    /// Agents' sessions at this worker, and those whose agents open no data connections.
    var tunnels = 0
    var plainTunnels = 0
    /// Data connections at this worker, and whether one is idle.
    var dataConnections = 0
    var hasIdleData = false
    /// Whether agents open data connections for the endpoint, as far as it is known.
    var isDirect = false
    /// Workers with agents of the endpoint that clients can be sent to, as the supervisor said; nil: not known.
    var workers: [RouteEntry]?
    /// Whether the supervisor named others, which are about to end: their sessions are on the way to another worker.
    var hasEndingWorkers = false
    /// Whether the supervisor owes this worker a notice of the endpoint's next change.
    var hasCurrentAnswer = true
    /// Whether other nodes have agents of the endpoint.
    var hasNodes = false
    /// When the endpoint's last agent went away; nil: there is one, or that is long ago.
    var lostAt: Instant?
    /// How long a request waits for an agent to come back, and whether this node will still be there then.
    var reconnectWait = Duration.zero
    var isStaying = true
    /// This worker, and how many share the clients.
    var worker: UInt32 = 0
    var workerCount = 1
    /// Whether the client has logged in on an upstream connection that can take the request.
    var hasLogin = false
    /// Whether a body is still to be sent.
    var hasBody = false
    /// Whether the client's socket can go to another worker with this request, and whether it may do so to even out the load: no worker
    /// served it yet.
    var canMove = false
    var isUnplaced = false
    /// Whether the connection turns into a byte stream, for which a relay between workers is a poor carrier.
    var becomesStream = false

    /// Whether this worker can serve the endpoint, now or in a moment.
    var isServedHere: Bool { tunnels > 0 || dataConnections > 0 }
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

    private enum State: Equatable, Sendable {
        case deciding
        case serving
        case asking
        case waitingForStream
        case waitingForAgent
        case waitingForNode
        case over
    }

    /// How long a session may be on its way from one worker to another.
    static let moveTime = Duration.seconds(5)
    /// How long a request waits before it looks again, when what it knew turned out to be out of date.
    static let declinedTime = Duration.milliseconds(200)
    /// How long a request from another node waits for a busy data connection at a worker without a session.
    static let busyTime = Duration.seconds(1)
    /// A request that was declined so often waits for an agent.
    static let declinesMax = 2

    let relaying: Relaying
    let hop: Hop
    private var state = State.deciding
    /// Whether the supervisor's answer is newer than what went wrong last.
    private(set) var isAnswered = false
    /// How often agents of this worker were tried.
    private var ownAttempts = 0
    private var declines = 0
    /// When this worker's agents took no stream, and would not before long: their sessions are about to end.
    private var stoppedAt: Instant?
    /// When the patience with an agent that went away ends.
    private var patience: Instant?
    /// When a request that waits for a stream goes back to its sender; nil: it waits until the routing timeout.
    private(set) var returnsAt: Instant?
    private var areNodesExhausted = false
    /// Whether an agent could not reach its service: who asks next is told so, and waits for nobody.
    private(set) var wasUnreached = false
    /// Whether a node declined that has an agent, as this node thought: the agent is on its way elsewhere, most likely.
    private var wasDeclinedByNode = false
    /// Whether the request began to wait although the supervisor would not report a new agent.
    private var waitsWithoutNotice = false
    /// Whether it waits for its client's listener, while others could serve it.
    private(set) var waitsForListener = false
    /// Whether only affinity made it ask the supervisor.
    private var wasStickyQuestion = false

    init(relaying: Relaying = .none, hop: Hop = .none) {
        self.relaying = relaying
        self.hop = hop
    }

    /// Whether others said that they have no agent, or this worker's own took nothing, though each was known to have one. News of a
    /// change may have been overtaken, so nobody may wake the request.
    private var isOutdated: Bool { waitsWithoutNotice || wasDeclinedByNode || stoppedAt != nil || declines >= Self.declinesMax }

    /// Whether the request has waited for an agent that did not come back.
    var hasWaited: Bool { patience != nil }

    /// Whether all is tried afresh after the event: an agent may be back, or a node that declined may have one again.
    func startsAfresh(_ event: RouteEvent, at now: Instant) -> Bool {
        guard state == .waitingForAgent else { return false }
        return event == .agentMayBeBack || event == .timeOver && (waitsForListener || isOutdated && now < patience ?? .never)
    }

    /// Begins again, for another endpoint. `isAnswered`: the supervisor has nothing more to say about it.
    mutating func restart(isAnswered: Bool) {
        state = .deciding
        self.isAnswered = isAnswered
    }

    /// What to do next. Called for every event, and decides every request's way.
    mutating func next(
        _ event: RouteEvent, _ facts: RouteFacts, using random: inout some RandomNumberGenerator
    ) -> RouteDecision {
        guard isExpected(event) else { return .stay }
        if startsAfresh(event, at: facts.now) {
            isAnswered = false
            areNodesExhausted = false
            wasDeclinedByNode = false
            ownAttempts = 0
            declines = 0
            stoppedAt = nil
            wasUnreached = false
            let decision = decide(facts, using: &random)
            note(decision)
            return decision
        }
        let decision = take(event, facts, using: &random)
        note(decision)
        return decision
    }

    /// Whether the event can still concern the request.
    private func isExpected(_ event: RouteEvent) -> Bool {
        switch event {
        case .routesKnown, .questionRefused: state == .asking
        case .streamMayOpen: state == .waitingForStream
        case .agentMayBeBack, .waitRefused: state == .waitingForAgent
        case .nodesExhausted, .nodeUnreachable: state == .waitingForNode
        case .arrived, .noStream, .siblingUnreachable, .siblingDeclined, .broke, .unreached, .nodeDeclined: state != .over
        case .timeOver: state != .over && state != .serving
        }
    }

    private mutating func take(
        _ event: RouteEvent, _ facts: RouteFacts, using random: inout some RandomNumberGenerator
    ) -> RouteDecision {
        switch event {
        case .arrived: break
        case .routesKnown: isAnswered = true
        case .questionRefused:
            // What this worker knows may be out of date, but it is enough to serve a sticky client.
            guard facts.sticky != nil || facts.isServedHere && wasStickyQuestion else { return withoutAgent(facts) }
            isAnswered = true
        case .siblingUnreachable: return withoutAgent(facts)
        case .noStream(let mayOpen):
            ownAttempts -= 1
            // The busy connections may carry endless responses, and the sender can try the node that has the session.
            returnsAt = hop != .none && facts.tunnels == 0 ? returnsAt ?? facts.now + Self.busyTime : nil
            if mayOpen { return .waitForStream }
            stoppedAt = facts.now
        case .streamMayOpen, .broke, .nodeDeclined, .agentMayBeBack: isAnswered = false
        case .waitRefused: patience = facts.now
        case .siblingDeclined:
            isAnswered = false
            declines += 1
            // The table has an agent there, but nothing is behind it: it is about to come back, most likely.
            if declines >= Self.declinesMax { return withoutAgent(facts, lostAt: facts.now) }
        case .unreached:
            wasUnreached = true
            if facts.agent == nil, facts.sticky == nil { return afterUnreached(facts) }
        case .nodesExhausted:
            areNodesExhausted = true
            if wasUnreached, facts.agent == nil { return .refuse(.unreached) }
        case .nodeUnreachable: break
        case .timeOver:
            if state == .waitingForStream, returnsAt != nil { return withoutAgent(facts) }
            guard state == .waitingForAgent else { return .refuse(.timedOut) }
            patience = facts.now
            return withoutAgent(facts)
        }
        if event == .nodeUnreachable || event == .nodeDeclined { wasDeclinedByNode = true }
        return decide(facts, using: &random)
    }

    private mutating func note(_ decision: RouteDecision) {
        switch decision {
        case .stay: break
        case .serveHere:
            state = .serving
            ownAttempts += 1
        case .relay, .followLogin: state = .serving
        case .ask: state = .asking
        case .sendToNode: state = .waitingForNode
        case .waitForStream: state = .waitingForStream
        case .waitForAgent: state = .waitingForAgent
        case .move, .refuse: state = .over
        }
    }

    // MARK: Rules

    private mutating func decide(_ facts: RouteFacts, using random: inout some RandomNumberGenerator) -> RouteDecision {
        waitsForListener = false
        wasStickyQuestion = facts.sticky == .ask
        if facts.hasLogin { return .followLogin }
        if let step = facts.sticky { return follow(step, facts) }
        if relaying != .none, facts.isServedHere || !facts.hasBody || relaying == .last {
            // The worker that relayed a request without a body looks again itself. One with a body may have sent some of it, so this
            // worker sends it on: its session moved away while the request was on its way.
            return facts.isServedHere && stoppedAt == nil ? .serveHere : withoutAgent(facts)
        }
        // A request whose agent broke tries each session of this worker once, and then the other workers.
        let avoidsOwn = ownAttempts > 0 && ownAttempts >= max(facts.tunnels, facts.hasIdleData ? 2 : 0)
        let isServed = !avoidsOwn && stoppedAt == nil && (facts.tunnels > 0 || facts.hasIdleData)
        let isLastResort = facts.isServedHere && stoppedAt == nil
        if facts.areUnhealthy || facts.areSilent, facts.isInCluster, facts.workers == nil, !isAnswered { return .ask }
        if facts.areSilent, afterUnreached(facts) == .sendToNode { return .sendToNode }
        if facts.areUnhealthy {
            wasUnreached = true
            return afterUnreached(facts)
        }
        if let agent = facts.agent, stoppedAt == nil { return serve(by: agent, facts) }
        guard let workers = facts.workers else {
            if isServed { return .serveHere }
            if !isAnswered { return .ask }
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
        let hasNodes = hop == .none && !areNodesExhausted && facts.hasNodes
        if let other = SiblingChoice.other(
            workers, self: facts.worker, workers: facts.workerCount, withData: !hasNodes, using: &random)
        {
            return serve(at: other, facts, workers)
        }
        if hasNodes { return .sendToNode }
        if facts.hasEndingWorkers {
            return wait(facts, since: facts.lostAt ?? facts.now, atLeast: Self.moveTime) ?? withoutAgent(facts)
        }
        return isLastResort ? .serveHere : withoutAgent(facts)
    }

    /// The endpoint has affinity.
    private mutating func follow(_ step: StickyStep, _ facts: RouteFacts) -> RouteDecision {
        switch step {
        case .ask: return .ask
        case .here:
            guard let agent = facts.agent, stoppedAt == nil else { return withoutAgent(facts) }
            return serve(by: agent, facts)
        case .node where !areNodesExhausted: return .sendToNode
        case .wait(let deadline):
            waitsForListener = true
            // No notice comes when a node is reachable again, or when a sibling's session begins to serve.
            return .waitForAgent(lostAt: facts.now, until: min(deadline, facts.now + Self.declinedTime))
        case .decline: return .refuse(relaying == .none ? .backToNode : .backToSibling)
        case .node, .nowhere:
            if facts.areUnhealthy { wasUnreached = true }
            // A node may have agents that it has not announced.
            let decision = afterUnreached(facts)
            return wasUnreached || decision == .sendToNode ? decision : withoutAgent(facts)
        }
    }

    /// The agent gets the request: where it is, or through the worker that has it.
    private func serve(by agent: AgentSite, _ facts: RouteFacts) -> RouteDecision {
        guard case .at(let other, let isDirect) = agent else { return .serveHere }
        return (facts.becomesStream ? facts.canMove : facts.isUnplaced && !isDirect) ? .move(to: other) : .relay(to: other)
    }

    /// None of this node's agents reaches its service. Those of others may.
    private func afterUnreached(_ facts: RouteFacts) -> RouteDecision {
        hop == .none && relaying == .none && !areNodesExhausted && facts.hasNodes ? .sendToNode : .refuse(.unreached)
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
            if facts.hasBody, hop == .none, let lostAt = lostAt ?? facts.lostAt ?? stoppedAt, let wait = wait(facts, since: lostAt) {
                return wait
            }
            return .refuse(.backToSibling)
        }
        if hop != .none { return .refuse(.backToNode) }
        let lostAt = lostAt ?? facts.lostAt ?? stoppedAt ?? (wasDeclinedByNode ? facts.now : nil)
        if let lostAt, let wait = wait(facts, since: lostAt) { return wait }
        return .refuse(.noAgent)
    }

    /// Waits for an agent that went away at `lostAt`; nil: that is too long ago.
    private mutating func wait(_ facts: RouteFacts, since lostAt: Instant, atLeast: Duration = .zero) -> RouteDecision? {
        let deadline = min(lostAt + max(facts.reconnectWait, atLeast), patience ?? .never)
        guard facts.isStaying, facts.now < deadline else { return nil }
        waitsForListener = false
        patience = deadline
        waitsWithoutNotice = !facts.hasCurrentAnswer
        return .waitForAgent(lostAt: lostAt, until: isOutdated ? min(deadline, facts.now + Self.declinedTime) : deadline)
    }
}
