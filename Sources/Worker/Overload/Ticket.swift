// What the defences against overload remember about a connection and its current request.

import PikoBase
import PikoReactor
import PikoTransport
import PikoWire

/// The place of a request that waits for CPU or memory.
final class Ticket {
    /// Nil once the request is over, or waits no longer.
    private(set) var client: ProxyConnection?

    init(_ client: ProxyConnection) {
        self.client = client
        client.load.ticket = self
    }

    /// Lets the request go on with its next phase.
    func resume() {
        guard let client = redeem() else { return }
        ExchangeRules.restartRoutingTime(client)
        client.load.resumedAt = client.context.loop.now
        client.lookedUp()
    }

    func refuse(for resource: Overload.Resource) {
        guard let client = redeem() else { return }
        client.respondError(client.port.overload.refusal(for: resource))
    }

    @discardableResult
    func redeem() -> ProxyConnection? {
        client?.load.ticket = nil
        return client.take()
    }
}

/// A part of each `ProxyConnection`.
struct ConnectionLoad {
    var ticket: Ticket?
    /// When the previous request ended.
    var idleSince: Instant?
    /// Set while the request has memory reserved for its response.
    var reservation: (endpoint: Endpoint, since: Instant)?
    /// Whether the connection's `ResponseHistory` knows that this response is large.
    var isLarge = false
    /// When a request last left a queue. The service is not to blame for the time before.
    var resumedAt = Instant(nanoseconds: 0)
}
