// What is counted of `proxy.ports` and of TLS names: the slots in a slab, and the metrics.

import PikoMemory

/// A counter of connections that a port or a TLS name routes. The raw value is its slot.
public enum PortCounter: Int, CaseIterable, Sendable {
    case tcp = 238
    case passedThrough, redirected, unknown, invalid, timedOut
    case zeroCopy = 445
    case refusedAtAdminHost = 446
}

extension Counters {
    public func count(_ counter: PortCounter) { slab.add(counter.rawValue) }

    /// How many of the proxy port's open connections came to `proxy.ports`. Only the worker's own slab is meaningful.
    public var openAtTCPPorts: UInt64 {
        get { slab.value(CounterSlots.openAtTCPPorts) }
        set { slab.set(CounterSlots.openAtTCPPorts, newValue) }
    }
}

extension MetricsText {
    static func ports(_ snapshot: CounterSnapshot, _ metrics: inout MetricsWriter) {
        metrics.family("piko_port_connections_total", .counter, "Connections routed by their port or TLS name, by kind.")
        for (counter, kind) in [(PortCounter.tcp, "tcp"), (.passedThrough, "sni"), (.redirected, "redirect")] {
            metrics.value(slot(snapshot, counter.rawValue), [("kind", kind)])
        }
        metrics.family(
            "piko_port_unrouted_total", .counter,
            "Connections closed because their port or TLS name leads nowhere, or their first bytes were invalid or late.")
        for (counter, reason) in [(PortCounter.unknown, "unknown"), (.invalid, "invalid"), (.timedOut, "timeout")] {
            metrics.value(slot(snapshot, counter.rawValue), [("reason", reason)])
        }
        metrics.counter(
            "piko_admin_host_refused_total", "Requests that workers refused at admin.host, for example for a missing or wrong key.",
            slot(snapshot, PortCounter.refusedAtAdminHost.rawValue))
        metrics.counter(
            "piko_zero_copy_streams_total", "Streams that left TLS between this node and an agent with zero_copy.",
            slot(snapshot, PortCounter.zeroCopy.rawValue))
    }
}
