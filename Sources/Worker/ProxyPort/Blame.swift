// Finds the failures that are Piko's own. An exchange sees only that its upstream broke. If that upstream was another worker or node, the
// service may be fine.

import PikoBase
import PikoControl
import PikoReactor

/// What decides whether Piko is to blame for a request's failure.
struct Blame {
    var way = RequestWay.none
    /// Whether the worker or node at the end of `way` is known to be gone.
    var isHopGone = false
    /// Whether a node that has the endpoint could not be reached.
    var wasNodeUnreachable = false
    var isOutOfDescriptors = false

    /// For an upstream that broke before any response. A living worker or node would have answered, at least with an error.
    var withoutResponse: FailureCause? {
        switch way {
        case .sibling: isOutOfDescriptors ? .descriptorLimit : .workerFailed
        case .node: .nodeUnreachable
        case .none, .session, .data: nil
        }
    }

    /// For a response that was cut. A living worker or node cuts it too, if the service does.
    var cutResponse: FailureCause? { isHopGone ? withoutResponse : nil }

    /// For a request that found no way to an agent.
    var withoutRoute: FailureCause {
        if wasNodeUnreachable { return isOutOfDescriptors ? .descriptorLimit : .nodeUnreachable }
        if case .sibling = way, isOutOfDescriptors { return .descriptorLimit }
        return .noAgent
    }
}

extension Blame {
    init(_ route: Route, _ port: ProxyPort) {
        way = route.way
        wasNodeUnreachable = route.nodes.isUnreachable
        isOutOfDescriptors = port.telemetry.descriptors.ranOut(within: .seconds(1))
        switch way {
        case .sibling(let sibling): isHopGone = port.siblings.hasEnded(sibling)
        case .node(let id):
            guard let node = port.nodes.node(id) else { break }
            // A node stays active while a third node reaches it.
            isHopGone = node.status == .unreachable || node.proxyFault.isCurrent(port.nodes.links.loop.now)
        case .none, .session, .data: break
        }
    }
}
