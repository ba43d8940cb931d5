// Counts the streams that were cut because their agent or a node is gone, and the sessions that ran out of stream IDs.

import PikoMemory

/// The raw value is the slot.
public enum StreamCounter: Int, CaseIterable, Sendable {
    case idsLow = 420
    case idsExhausted = 421
    case cutForAgent = 560
    case cutForNode = 561
    case noticesDropped = 562
}

extension Counters {
    public func count(stream counter: StreamCounter) { slab.add(counter.rawValue) }
}

extension MetricsText {
    static func cutStreams(_ snapshot: CounterSnapshot, _ metrics: inout MetricsWriter) {
        metrics.counter(
            "piko_streams_cut_for_agent_total", "Streams that were cut because their agent was silent or had lost its session.",
            slot(snapshot, StreamCounter.cutForAgent.rawValue))
        metrics.counter(
            "piko_streams_cut_for_node_total", "Requests and streams that were cut because another node was unreachable.",
            slot(snapshot, StreamCounter.cutForNode.rawValue))
        metrics.counter(
            "piko_stream_notices_dropped_total", "Notices about silent or retired tunnels that met a limit or did not reach another node.",
            slot(snapshot, StreamCounter.noticesDropped.rawValue))
        metrics.counter(
            "piko_stream_ids_low_total", "Tunnels that became due for replacement because few stream IDs were left.",
            slot(snapshot, StreamCounter.idsLow.rawValue))
        metrics.counter(
            "piko_stream_ids_exhausted_total", "Tunnels that used their last stream ID before they were replaced.",
            slot(snapshot, StreamCounter.idsExhausted.rawValue))
    }
}
