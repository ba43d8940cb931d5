// What is counted of requests that one worker relays to another: the slots in a slab, and the metrics.

import PikoMemory

/// A counter of relays between workers. The raw value is its slot.
public enum RelayCounter: Int, CaseIterable, Sendable {
    case requests = 247
    case socketPairs = 248
    case steered = 441
    case notSteered = 442
    /// Not a count: when the worker last answered a ping, in nanoseconds.
    case heartbeat = 443
    case malformedLinks = 444
    case dataRedials = 447
}

extension Counters {
    public func count(_ counter: RelayCounter) { slab.add(counter.rawValue) }
}

extension MetricsText {
    static func relays(_ snapshot: CounterSnapshot, _ metrics: inout MetricsWriter) {
        metrics.counter(
            "piko_requests_relayed_total", "Requests relayed through another worker.", slot(snapshot, RelayCounter.requests.rawValue))
        metrics.counter(
            "piko_relay_socket_pairs_total", "Relays that needed their own socket pair: the other worker was older, or the link was full.",
            slot(snapshot, RelayCounter.socketPairs.rawValue))
        metrics.counter(
            "piko_connections_steered_total", "TLS clients that went to the worker with their tunnel before their handshake.",
            slot(snapshot, RelayCounter.steered.rawValue))
        metrics.counter(
            "piko_connections_not_steered_total", "TLS clients that stayed at their worker because their endpoint or its worker was busy.",
            slot(snapshot, RelayCounter.notSteered.rawValue))
        metrics.counter(
            "piko_node_links_malformed_total", "Links between nodes that were closed because of a malformed frame.",
            slot(snapshot, RelayCounter.malformedLinks.rawValue))
        metrics.counter(
            "piko_direct_redials_total",
            "Data connections closed at once, because their endpoint has several tunnels and their own is at another node.",
            slot(snapshot, RelayCounter.dataRedials.rawValue))
    }
}
