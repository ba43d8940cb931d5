// What the supervisor counts of agents' claims: the slots in its slab, and the metrics.

import PikoMemory

/// A counter of claimed hosts and ports. The raw value is the slot.
public enum ClaimCounter: Int, CaseIterable, Sendable {
    case granted = 244
    case refused = 245
    case lost = 246
}

extension Counters {
    public func count(_ counter: ClaimCounter) { slab.add(counter.rawValue) }

    /// Call it on the supervisor's counters.
    public func renderClaims(into metrics: inout MetricsWriter) {
        let all: [(ClaimCounter, name: StaticString, help: StaticString)] = [
            (.granted, "piko_claims_granted_total", "Hosts and ports that this node granted to a new owner."),
            (.refused, "piko_claims_refused_total", "Agents that were refused a host or port that their token permits."),
            (.lost, "piko_claims_lost_total", "Tunnels that were closed because they lost a host or port."),
        ]
        for (counter, name, help) in all { metrics.counter(name, help, slab.value(counter.rawValue)) }
    }
}
