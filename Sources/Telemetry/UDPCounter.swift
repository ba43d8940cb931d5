// What servers and agents count of UDP: the slots in a slab, and the metrics.

import PikoMemory

/// The raw value is the slot.
public enum UDPCounter: Int, CaseIterable, Sendable {
    case received = 356
    case sent, flows, flowsOpen, flowsEvicted, portMoves
    // Why a datagram was dropped.
    case noAgent, denied, flowLimit, addressLimit, rateLimit, replyLimit, congested, noFlow, tooLarge, sendFailed
    case socketFull = 400

    private static let reasons: [(UDPCounter, String)] = [
        (.noAgent, "no_tunnel"), (.denied, "denied"), (.flowLimit, "flow_limit"), (.addressLimit, "address_limit"),
        (.rateLimit, "rate_limit"), (.replyLimit, "reply_limit"), (.congested, "congested"), (.noFlow, "no_flow"),
        (.tooLarge, "too_large"), (.sendFailed, "send_failed"), (.socketFull, "socket_full"),
    ]

    public static func render(into metrics: inout MetricsWriter, _ value: (UDPCounter) -> UInt64) {
        metrics.counter("piko_udp_received_total", "Datagrams received at UDP sockets.", value(.received))
        metrics.counter("piko_udp_sent_total", "Datagrams passed from tunnels to UDP sockets.", value(.sent))
        metrics.counter("piko_udp_flows_opened_total", "UDP flows that began.", value(.flows))
        metrics.gauge("piko_udp_flows", "Open UDP flows.", value(.flowsOpen))
        metrics.counter("piko_udp_flows_evicted_total", "Idle UDP flows that made room for new ones.", value(.flowsEvicted))
        metrics.family("piko_udp_dropped_total", .counter, "Datagrams dropped, by reason (docs/ports.md).")
        for (counter, reason) in reasons { metrics.value(value(counter), [("reason", reason)]) }
    }
}

extension Counters {
    public func count(udp counter: UDPCounter, _ amount: Int = 1) { slab.add(counter.rawValue, UInt64(amount)) }
    public func value(udp counter: UDPCounter) -> UInt64 { slab.value(counter.rawValue) }
    public func set(openFlows count: Int) { slab.set(UDPCounter.flowsOpen.rawValue, UInt64(count)) }
}

extension MetricsText {
    static func udp(_ snapshot: CounterSnapshot, _ metrics: inout MetricsWriter) {
        UDPCounter.render(into: &metrics) { slot(snapshot, $0.rawValue) }
        metrics.counter(
            "piko_udp_port_moves_total", "Times that a UDP port was recalled for another worker.",
            slot(snapshot, UDPCounter.portMoves.rawValue))
    }
}
