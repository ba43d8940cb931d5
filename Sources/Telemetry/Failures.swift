// Failures by cause: how they are counted, and how metrics show them.

public import PikoBase
import PikoMemory

extension Counters {
    /// Counts a request that failed, or an agent that was rejected.
    public func failed(_ cause: FailureCause, _ port: PortLabel) {
        if port != .upstream || cause.rejectsAgents { slab.add(CounterSlots.slot(cause, port)) }
    }
}

extension MetricsText {
    private static let ports: [(PortLabel, StaticString)] = [(.proxy, "proxy"), (.upstream, "upstream")]

    /// Appends the failures. Agents are rejected for a few causes alone; the others have no series.
    static func failures(_ snapshot: CounterSnapshot, _ metrics: inout MetricsWriter) {
        let name: StaticString = "piko_failures_total"
        metrics.family(name, .counter, "Requests that failed (port proxy) and agents that were rejected (port upstream), by cause.")
        for (port, portName) in ports {
            for cause in FailureCause.allCases
            where port == .proxy ? ![.tunnelLimit, .claimRefused, .tunnelLost].contains(cause) : cause.rejectsAgents {
                metrics.value(slot(snapshot, CounterSlots.slot(cause, port)), [("cause", "\(cause.name)"), ("port", "\(portName)")])
            }
        }
    }
}

extension FailureCause {
    /// Whether agents are rejected for it.
    var rejectsAgents: Bool {
        switch self {
        case .invalidRequest, .unknownTenant, .tenantSuspended, .addressDenied, .tunnelLimit, .draining, .misdirected, .claimRefused: true
        default: rawValue >= FailureCause.tokenMissing.rawValue && rawValue <= FailureCause.tokenRevoked.rawValue
        }
    }
}
