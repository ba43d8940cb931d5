// Failures by cause: where they are counted in a slab, and how metrics show them.

public import PikoBase
import PikoMemory

extension Counters {
    /// The slot of a cause at a port. The ports that fail are those of clients and of agents.
    static func slot(_ cause: FailureCause, _ port: PortLabel) -> Int {
        120 + (port == .upstream ? FailureCause.countMax : 0) + Int(cause.rawValue)
    }

    /// Counts a request that failed, or an agent that was rejected.
    public func failed(_ cause: FailureCause, _ port: PortLabel) { slab.add(Self.slot(cause, port)) }
}

extension MetricsText {
    private static let ports: [(PortLabel, StaticString)] = [(.proxy, "proxy"), (.upstream, "upstream")]

    /// Appends the failures. Agents are rejected for a few causes alone; the others have no series.
    static func failures(_ snapshot: CounterSnapshot, _ metrics: inout MetricsWriter) {
        let name: StaticString = "piko_failures_total"
        metrics.family(name, .counter, "Requests that failed (port proxy) and agents that were rejected (port upstream), by cause.")
        for (port, portName) in ports {
            for cause in FailureCause.allCases where port == .proxy ? cause != .tunnelLimit && cause != .draining : cause.rejectsAgents {
                metrics.value(slot(snapshot, Counters.slot(cause, port)), [("cause", "\(cause.name)"), ("port", "\(portName)")])
            }
        }
    }
}

extension FailureCause {
    /// Whether agents are rejected for it.
    var rejectsAgents: Bool {
        switch self {
        case .invalidRequest, .unknownTenant, .tenantSuspended, .addressDenied, .tunnelLimit, .draining: true
        default: rawValue >= FailureCause.tokenMissing.rawValue && rawValue <= FailureCause.tokenRevoked.rawValue
        }
    }
}
