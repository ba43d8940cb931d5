// What the router needs from a client. None of it is an HTTP head.

import PikoBase
import PikoControl
import PikoReactor
import PikoTransport

/// What a request's way depends on.
struct RouteNeeds {
    var isTCP = false
    /// TCP, or any other upgrade.
    var becomesStream = false
    /// Whether a TCP stream may go to its agent outside TLS (`ZeroCopy`).
    var mayLeaveTLS = false
    var needsGRPC = false
    /// Whether it is a TCP stream that only an agent with a TCP, TLS or UDP listener may get.
    var needsStreamListener = false
    /// Whether it is an HTTP request that no such agent may get.
    var refusesOtherKinds = false
    /// Whether the request may be sent twice, and whether it has been sent before.
    var isRepeatable = false
    var isRetry = false
    var hasBody = false
    /// Whether the client's socket can go to another worker.
    var isMovable = false
    /// Whether it is an HTTP request for an endpoint with affinity. The client may belong to no agent yet.
    var isSticky = false
    var affinity = Affinity.none
    var sequel = RouteSequel.none
}

/// A connection whose requests a `Router` places.
protocol RouterClient: AnyObject {
    /// Whether a request still waits for its way.
    var isRouting: Bool { get }
    var needs: RouteNeeds { get }
    /// Whether the request shows that it may become a long stream.
    var isLongLived: Bool { get }
    var clientAddress: PeerAddress { get }
    /// The address of the connection's other end, as text.
    var clientHost: [UInt8] { get }
    var isSecure: Bool { get }
    /// The memory that the request holds while it waits.
    var keptBytes: Int { get }
    /// Call `Router.timeOver` after the usual time, or at the deadline.
    func limitRouting()
    func limitRouting(until deadline: Instant)
    /// The usual time counts from now.
    func restartRoutingTime()
    /// The supervisor has answered `Router.lookUp`.
    func lookedUp()

    func send(toAgent upstream: HTTPUpstream, mayDecline: Bool)
    func send(toSibling upstream: HTTPUpstream)
    func send(toNode upstream: HTTPUpstream)
    /// Joins a TCP client to its service.
    func join(_ service: StreamConnection.End)
    func move(to sibling: UInt32)
    func refuse(_ refusal: RouteRefusal)
}
