// Applies a `MemoryPlan` to all sessions of one event loop, and reports the streams that it costs.

internal import PikoBase
internal import PikoMemory
internal import PikoReactor
package import PikoTelemetry
internal import PikoTransport

/// The budgets that sessions share.
package final class SessionMemory {
    package let plan: MemoryPlan
    let windowGrowth: ByteBudget
    private(set) lazy var stalls = StallBudget(loop, bytesMax: plan.stalledBytesMax, isTight: plan.isSmall) { [weak self] in
        self?.noteCuts($0)
    }
    private let loop: Loop
    private let logger: Logger
    private var warning = WarningLimit()
    private var cutCount: UInt64 = 0

    init(_ plan: MemoryPlan, loop: Loop, logger: Logger) {
        self.plan = plan
        self.loop = loop
        self.logger = logger
        windowGrowth = ByteBudget(bytes: plan.windowGrowthBytes)
    }

    private func noteCuts(_ count: Int) {
        cutCount += UInt64(count)
        guard warning.isDue(loop.now) else { return }
        logger.warn(.client, "memory is short; cut the transfers that had stalled for longest") {
            $0.field("total", cutCount)
            $0.field("memory", plan.bytes)
            $0.field("hint", "give the agent more memory, or limit its streams at the server")
        }
    }

    package func render(into metrics: inout MetricsWriter) {
        metrics.counter("piko_agent_stalled_streams_cut_total", "Stalled transfers that were cut to save memory.", cutCount)
    }
}
