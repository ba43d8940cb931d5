// The router's state for one request. It is made anew for each, so nothing of the previous request can be left in it.

import PikoBase
import PikoMemory
import PikoReactor
import PikoWire

/// Where a request has been, and where it is now.
struct Route {
    /// Nil until the request has passed its phases.
    var admitted: (endpoint: Endpoint, origin: Origin)?
    var machine = RouteMachine()
    /// What carried it last.
    var way = RequestWay.none
    /// The agent whose turn it is, if there are several.
    var chosen: ChosenAgent?
    var servedBy: ServingAgent?
    /// The stream or data connection to that agent.
    var agentChannel: Channel?
    /// Agents that failed to serve it.
    var tried: [AgentPlace] = []
    /// The client's status if no agent reaches its service.
    var unreachedStatus = 502
    /// Whether a service took the request and gave no answer.
    var wasDropped = false
    var nodes = NodeRoute()
    var sticky = StickyRoute()
    /// Whether its agent is known to be leaving a draining node. It stays set, because the signs of that come and go.
    var isAfterDrain = false
    /// A TCP stream whose agent has not yet said whether it reached its service.
    var opening: StreamOpening?
    var waitsAt: Endpoint?
    /// Whether it waits for the phases' search, and not for its route.
    var isSearching = false
    /// Its share of the `WaitingRoom`; nil if it is not in there.
    var heldBytes: Int?

    /// The client's error if no agent reaches its service.
    var unreachedError: HTTPError {
        switch wasDropped ? 502 : unreachedStatus {
        case 403: .onlyHTTP
        case 501: HTTPError(status: 501, reason: FailureCause.noGRPC.text, cause: .noGRPC)
        case 503: HTTPError(status: 503, reason: "no healthy upstream", cause: .serviceUnhealthy)
        case 504: .connectTimeout
        default: HTTPError(status: 502, reason: "upstream unreachable", cause: wasDropped ? .serviceDisconnected : .serviceUnreachable)
        }
    }

    /// Takes one agent's turn, if the endpoint has several. If none is fit for the request, this notes that in the facts.
    mutating func chooseAgent(
        _ port: ProxyPort, _ endpoint: Endpoint, _ needs: RouteNeeds, isLocal: Bool, namesOnlyAgent: Bool, _ facts: inout RouteFacts
    ) -> AgentSite? {
        let unfit = needs.needsGRPC ? port.agents.withoutGRPC(endpoint) : []
        chosen = port.agents.choose(
            endpoint, tried: unfit.isEmpty ? tried : tried + unfit, isLocal: isLocal, affinity: needs.affinity,
            namesOnlyAgent: namesOnlyAgent, isLinked: port.siblings.isLinked)
        if let agent = chosen {
            guard let worker = agent.worker else { return .here }
            return .at(worker: worker, isDirect: agent.traits.contains(.direct))
        }
        if port.agents.areAll(.unhealthy, endpoint) {
            facts.areUnhealthy = true
            unreachedStatus = 503
        } else if !unfit.isEmpty {
            facts.areUnhealthy = true
            if unfit.count == port.agents.agents(of: endpoint).count { unreachedStatus = 501 }
        }
        return nil
    }
}

extension HTTPError {
    /// The refusal of a stream, by the endpoint's rules or at its agent.
    static let onlyHTTP = HTTPError(status: 403, reason: "the endpoint's rules allow only HTTP", cause: .wrongKind)
}

/// A request's way over other nodes.
struct NodeRoute {
    private static let failedMax = 5
    /// Nodes of the previous release also announce data connections. Behind a load balancer, all but one may be too busy and decline.
    private static let triedMax = 32

    /// Nodes that were unreachable or had no agent.
    var tried: [String] = []
    /// How many of them answered that they can't take it.
    var declines = 0
    /// The node to which it awaits a connection, and the node that has it now.
    var waiting: PeerNode?
    var current: PeerNode?
    /// Whether the current connection has served other requests.
    var isReused = false
    /// Set after such a connection broke.
    var wantsFresh = false
    /// Whether a node that has the endpoint was unreachable.
    var isUnreachable = false

    var mayTryAnother: Bool { tried.count - declines < Self.failedMax && tried.count < Self.triedMax }
}
