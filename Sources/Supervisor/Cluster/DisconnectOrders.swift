// `piko server disconnect` over the whole cluster: this node's workers carry the order out, and other nodes read it in gossip, where the last few
// orders stand among what this node says of itself.

import PikoControl
import PikoGossip
import PikoReactor

/// The last orders of this node, for the others.
final class DisconnectOrders {
    private let tell: (GossipAttribute, String) -> Void
    private var next = 0
    private var queue: [DisconnectOrder] = []
    private var pausing: CallbackTimer?
    private var forgetting: CallbackTimer?

    /// Between two orders: the others have heard one long before its place is taken again.
    private static let pause = Duration.milliseconds(500)
    private static let queueMax = 100
    /// How long an order stands. Nodes that come later don't carry it out.
    private static let life = Duration.seconds(30)

    /// `tell` says something of this node to the others.
    init(_ loop: Loop, tell: @escaping (GossipAttribute, String) -> Void) {
        self.tell = tell
        pausing = CallbackTimer(loop) { [unowned self] in publishNext() }
        forgetting = CallbackTimer(loop) { for place in GossipAttribute.orders { tell(place, "") } }
        // Those that the program before an upgrade has told.
        forgetting?.schedule(after: Self.life)
    }

    /// Whether another order may wait for its turn.
    var hasRoom: Bool { queue.count < Self.queueMax }

    func publish(_ order: DisconnectOrder) {
        queue.append(order)
        if pausing?.isScheduled == false { publishNext() }
    }

    private func publishNext() {
        guard !queue.isEmpty else { return }
        pausing?.schedule(after: Self.pause)
        tell(GossipAttribute.orders[next], queue.removeFirst().text)
        next = (next + 1) % GossipAttribute.orders.count
        forgetting?.schedule(after: Self.life)
    }
}
