// One request's way through the endpoints of a route with a plan. Only the worker that has the client knows the route.
//
// The request passes the phases once, for `endpoint_id`. Whichever endpoint serves it, its guards and its login stay those.

import PikoBase
import PikoConfig
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTransport
import PikoWire

/// Made for each such request.
final class RouteCourse {
    let plan: PreparedPlan
    /// Nil while `endpoint_id` has the request.
    private(set) var standIn: Endpoint?
    /// The number that the request has drawn, if the visitor's cookie should keep it.
    private(set) var newLot: Int?
    /// Whether the route has given its own redirect or page.
    private(set) var hasAnswered = false
    /// What follows if the endpoint that has the request can't serve it.
    private(set) var sequel = RouteSequel.none
    /// How much of the request's path the route covers.
    private let matchedBytes: Int
    private var order = EndpointOrder(pinnedTo: EndpointOrder.main)
    private var place = EndpointOrder.main

    init(_ plan: PreparedPlan, matchedBytes: Int) {
        self.plan = plan
        self.matchedBytes = matchedBytes
    }

    /// Nil if an endpoint must serve the request.
    func answer(_ head: borrowing Head, _ bytes: Span<UInt8>) -> OwnAnswer? {
        guard let answer = plan.answer else { return nil }
        hasAnswered = true
        switch answer {
        case .page(let page): return page
        case .redirect(let target, let status):
            return OwnAnswer(status: status, fields: target.line(for: head, bytes, matchedBytes: matchedBytes))
        }
    }

    /// Chooses the first endpoint. Returns false if the route's header asks for one that is left out.
    /// `affinity`: that of `endpoint_id`.
    func begin(_ head: borrowing Head, _ bytes: Span<UInt8>, affinity: AffinityChoice, address: IPAddress?, _ port: ProxyPort) -> Bool {
        if let pinned = plan.pinnedPlace(head, bytes) {
            order = EndpointOrder(pinnedTo: pinned)
            // A refusal counts for that endpoint.
            go(to: pinned, port)
        } else {
            let lot = plan.shares.isEmpty ? 0 : draw(head, bytes, affinity: affinity, address: address, port)
            order = EndpointOrder(lot: lot, shares: plan.shares)
        }
        return moveOn(port)
    }

    private func draw(_ head: borrowing Head, _ bytes: Span<UInt8>, affinity: AffinityChoice, address: IPAddress?, _ port: ProxyPort) -> Int
    {
        if affinity == .address, let address {
            let hash = RendezvousHash.weight(client: AgentRegion.key(address.bytes.span), candidate: 0)
            return Int(hash % UInt64(EndpointOrder.lots))
        }
        if affinity == .cookie, let kept = AffinityCookie.lot(head, bytes) { return kept }
        let lot = Int.random(in: 0..<EndpointOrder.lots, using: &port.routes.random)
        if affinity == .cookie { newLot = lot }
        return lot
    }

    /// Goes to the next endpoint. Returns false if none is left.
    func moveOn(_ port: ProxyPort) -> Bool {
        let (plan, now) = (plan, port.context.loop.now)
        let next = order.next(fallback: plan.fallback, isLeftOut: { plan.isLeftOut($0, port) }, isResting: { plan.isResting($0, at: now) })
        guard let next else { return false }
        go(to: next, port)
        let hasNext = order.hasNext(fallback: plan.fallback) { plan.isLeftOut($0, port) }
        sequel = hasNext ? .endpoint : .answer
        return true
    }

    private func go(to next: Int, _ port: ProxyPort) {
        place = next
        standIn = next == EndpointOrder.main ? nil : plan.endpoint(at: next, port)
    }

    /// Whether the endpoint that has the request may no longer stand in.
    func isLeftOut(_ port: ProxyPort) -> Bool { plan.isLeftOut(place, port) }

    /// The router has refused the request. Later ones avoid the endpoint for a moment, unless a visitor could have caused that.
    func failed(for cause: FailureCause?, _ refusal: RouteRefusal, at now: Instant) {
        guard refusal != .timedOut, cause != .serviceDisconnected, cause != .noGRPC else { return }
        plan.rest(place, from: now)
        if refusal == .unreached, sequel == .endpoint { order.keepInReserve(place) }
    }

    /// What the route adds to a response.
    func editResponse(_ head: borrowing Head, _ bytes: Span<UInt8>, status: Int, for client: ProxyConnection) {
        if let newLot, client.summary.firstByte != nil {
            client.responseEdits.fields += AffinityCookie.field(for: client, lot: newLot)
            AffinityCookie.keepPrivate(head, bytes, for: client, isSetHere: true)
        }
        if let vary = plan.vary, status != 101 { vary.add(to: &client.responseEdits, of: head, bytes) }
    }
}
