// What is counted of requests that one worker relays to another: the slots in a slab, and the metrics.

import PikoMemory

/// A counter of relays between workers. The raw value is its slot.
public enum RelayCounter: Int, CaseIterable, Sendable {
    case requests = 247
    case socketPairs = 248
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
    }
}
