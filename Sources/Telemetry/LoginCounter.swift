// What is counted of visitors' logins: the slots in a slab, and the metrics.

import PikoMemory

/// A counter of logins. Refusals are counted as failures, by their cause.
public enum LoginCounter: Int, CaseIterable, Sendable {
    case completed = 252
    case shed = 253
}

extension Counters {
    public func count(_ counter: LoginCounter) { slab.add(counter.rawValue) }
}

extension MetricsText {
    static func logins(_ snapshot: CounterSnapshot, _ metrics: inout MetricsWriter) {
        metrics.counter("piko_logins_total", "Logins that a provider confirmed.", slot(snapshot, LoginCounter.completed.rawValue))
        metrics.counter(
            "piko_logins_shed_total", "Logins that were refused because too many were waiting for providers.",
            slot(snapshot, LoginCounter.shed.rawValue))
    }
}
