// Counts what a node delays, refuses and cuts while it is short of CPU or memory.

import PikoMemory

/// The raw value is the slot.
public enum OverloadCounter: Int, CaseIterable, Sendable {
    case cpuSeconds = 570
    case memorySeconds = 571
    case portsPaused = 572
    case connectionsQueued = 573
    case connectionsShed = 574
    case requestsQueued = 575
    case requestsHeld = 576
    case requestsRefused = 577
    case transfersCut = 578
}

/// The state of one worker. Read it only from the slabs of living workers: the supervisor's slab has the leftovers of ended ones.
public enum OverloadGauge: Int, CaseIterable, Sendable {
    /// New connections that wait in the queue of their owner.
    case sortedConnections = 579
    case bufferedBytes = 580
    case reservedBytes = 581
}

extension Counters {
    public func count(overload counter: OverloadCounter) { slab.add(counter.rawValue) }

    public func value(overload counter: OverloadCounter) -> UInt64 { slab.value(counter.rawValue) }

    /// Another process may have written anything, so the value is capped where no sum can overflow.
    public subscript(gauge: OverloadGauge) -> Int {
        get { Int(min(slab.value(gauge.rawValue), 1 << 44)) }
        set { slab.set(gauge.rawValue, UInt64(clamping: newValue)) }
    }
}

extension MetricsText {
    static func overload(_ snapshot: CounterSnapshot, _ metrics: inout MetricsWriter) {
        func value(_ counter: OverloadCounter) -> UInt64 { slot(snapshot, counter.rawValue) }

        metrics.family("piko_overload_seconds_total", .counter, "Seconds in which a worker was overloaded, by the scarce resource.")
        metrics.value(value(.cpuSeconds), [("resource", "cpu")])
        metrics.value(value(.memorySeconds), [("resource", "memory")])
        metrics.counter(
            "piko_overload_port_pauses_total", "Times that a port left new connections in the kernel's queue.", value(.portsPaused))
        metrics.counter(
            "piko_overload_connections_queued_total", "New connections that waited for a busy worker.", value(.connectionsQueued))
        metrics.counter(
            "piko_overload_connections_shed_total", "Queued connections that were closed without being served.", value(.connectionsShed))
        metrics.counter("piko_overload_requests_queued_total", "Requests that waited for a busy worker.", value(.requestsQueued))
        metrics.counter("piko_overload_requests_held_total", "HTTP/2 requests that waited for memory.", value(.requestsHeld))
        metrics.counter(
            "piko_overload_requests_refused_total", "Requests and TCP clients refused for lack of CPU or memory.", value(.requestsRefused))
        metrics.counter("piko_overload_transfers_cut_total", "Transfers that were aborted to free memory.", value(.transfersCut))
    }
}
