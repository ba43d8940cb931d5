// What is counted of a fleet of devices: the slots in a slab, and the metrics.

import PikoMemory

/// A counter of enrolments, renewals and the inventory. The raw value is the slot.
public enum FleetCounter: Int, CaseIterable, Sendable {
    case enrolments = 107
    case tokensIssued = 108
    case tokensRefused = 109
    case renewals = 110
    case expiryWarnings = 111
    case callsRefused = 115
    case duplicates = 116
    case dropped = 117
}

extension Counters {
    public func count(fleet counter: FleetCounter) { slab.add(counter.rawValue) }
}

extension MetricsText {
    static func fleet(_ snapshot: CounterSnapshot, _ metrics: inout MetricsWriter) {
        let all: [(FleetCounter, name: StaticString, help: StaticString)] = [
            (.enrolments, "piko_fleet_enrolments_total", "Devices that exchanged an enrolment token for a grant."),
            (.tokensIssued, "piko_fleet_tokens_issued_total", "Tokens issued to devices."),
            (.tokensRefused, "piko_fleet_tokens_refused_total", "Devices that were refused a token."),
            (.renewals, "piko_token_renewals_total", "Tokens that were renewed inside a running session."),
            (.expiryWarnings, "piko_token_expiry_warnings_total", "Tunnels whose token came close to its expiry."),
            (.callsRefused, "piko_agent_calls_refused_total", "Renewals and reports that were invalid or came too often."),
            (.duplicates, "piko_fleet_duplicates_total", "Times that two running devices had one identity."),
            (.dropped, "piko_fleet_inventory_dropped_total", "Agents that were removed from a full inventory, or not added to it."),
        ]
        for (counter, name, help) in all { metrics.counter(name, help, slot(snapshot, counter.rawValue)) }
    }
}
