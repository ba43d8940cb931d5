// Failures by cause: where they are counted in a slab, and how metrics show them.

public import PikoBase
import PikoMemory

extension Counters {
    /// The slot of a cause at a port. The ports that fail are those of clients and of agents.
    ///
    /// Each port has 36 slots. No agent is rejected for the first ten causes, so later causes use those slots of the agents' port.
    /// Causes from 41 on concern only clients, and use slots 87 to 94.
    static func slot(_ cause: FailureCause, _ port: PortLabel) -> Int {
        let number = Int(cause.rawValue)
        if number > 40 { return 87 + number - 41 }
        return number < 36 ? (port == .upstream ? 156 : 120) + number : (port == .upstream ? 161 : 156) + number - 36
    }

    /// Counts a request that failed, or an agent that was rejected.
    public func failed(_ cause: FailureCause, _ port: PortLabel) {
        if port != .upstream || cause.rejectsAgents { slab.add(Self.slot(cause, port)) }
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
            where port == .proxy ? ![.tunnelLimit, .draining, .claimRefused].contains(cause) : cause.rejectsAgents {
                metrics.value(slot(snapshot, Counters.slot(cause, port)), [("cause", "\(cause.name)"), ("port", "\(portName)")])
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
