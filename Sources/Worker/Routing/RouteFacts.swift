// What the router knows when it asks the `RouteMachine` about a request.

import PikoBase
import PikoControl

/// Who should serve a request.
enum RouteTarget: Equatable, Sendable {
    /// There are no several agents to choose from, or the request was at all of them.
    case anyAgent
    /// The agent whose turn it is. Another agent may stand in for it.
    case turn(AgentSite)
    /// The client's listener, if the endpoint has affinity. Other agents may not stand in for it.
    case listener(ListenerSite)
    /// The upstream connection on which the client has logged in.
    case login

    /// The agent of this node that was chosen, if any.
    var agent: AgentSite? {
        switch self {
        case .turn(let site), .listener(.agent(let site)): site
        default: nil
        }
    }

    var isListener: Bool { if case .listener = self { true } else { false } }
}

/// Where a sticky client's listener is. `StickyRouting` finds that out, and moves on to the next listener when one has failed.
enum ListenerSite: Equatable, Sendable {
    /// The list of listeners is out of date.
    case unknown
    /// At this node.
    case agent(AgentSite)
    case otherNode
    /// It is away, and may be back by then.
    case reconnecting(until: Instant)
    /// It has just left this node or is silent, so the node or worker that sent the request must choose again.
    case notHere
    /// No session in the list can take the request.
    case nowhere
}

/// Where an agent of this node is.
enum AgentSite: Equatable, Sendable {
    /// This worker can serve it.
    case here
    /// Another worker has its session. `isDirect`: its data connections will come to this worker too, so that clients need not move.
    case at(worker: UInt32, isDirect: Bool)
}

/// What a decision depends on beside the request's own past.
struct RouteFacts: Sendable {
    var now = Instant(nanoseconds: 0)
    var target = RouteTarget.anyAgent
    /// Whether there are agents, and none can serve the request: their service is not healthy, or they can't carry gRPC.
    var areUnhealthy = false
    /// Whether there are agents, and none of them answers. They are the last resort.
    var areSilent = false
    /// Whether the cluster has other nodes.
    var isInCluster = false
    /// Agents' sessions at this worker, and those whose agents open no data connections.
    var tunnels = 0
    var plainTunnels = 0
    /// Data connections that this worker may use, and whether one is idle.
    var dataConnections = 0
    var hasIdleData = false
    /// Whether it has foreign ones (`DataPool`), which it may use only once the supervisor has said how many tunnels there are.
    var needsTunnelCount = false
    /// Whether the endpoint has more than one tunnel in the cluster. No worker uses a foreign data connection then.
    var hasSeveralTunnels = false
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
