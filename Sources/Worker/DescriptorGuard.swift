// Keeps a worker's last descriptors for the admin port, and remembers when the others ran out.

import PikoBase
import PikoReactor
import PikoTelemetry

/// Decides whether traffic may use a new descriptor.
final class DescriptorGuard {
    /// The first use raises the process's limit, so it must come before the system call filter.
    static let budget = DescriptorBudget(limit: System.raiseDescriptorLimit())

    private let loop: Loop
    private let counters: Counters
    private let log: Logger
    private var shortAt: Instant?
    private var warning = WarningLimit()

    init(_ loop: Loop, counters: Counters, log: Logger) {
        self.loop = loop
        self.counters = counters
        self.log = log
    }

    /// False if the descriptor belongs to the admin port's share. The caller then closes it.
    func admits(_ descriptor: Int32) -> Bool {
        if descriptor < Self.budget.firstReserved { return true }
        ranOut()
        return false
    }

    /// A connection was dropped, or could not be made, for lack of a descriptor.
    func ranOut() {
        shortAt = loop.now
        counters.add(.descriptorShortages)
        guard warning.isDue(loop.now) else { return }
        log.warn(.server, "out of descriptors; connections are dropped") {
            $0.field("hint", "raise the file limit (LimitNOFILE, ulimit -n) or server.workers")
        }
    }

    func ranOut(within time: Duration) -> Bool { shortAt.map { loop.now - $0 < time } ?? false }
}
