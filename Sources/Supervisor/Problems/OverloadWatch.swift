// Turns the workers' counts of overload into the problem `overloaded`.

import PikoBase
import PikoFeatureSeam
import PikoReactor
import PikoTelemetry

/// Follows the node's shortages of CPU and memory.
struct OverloadWatch {
    /// The workers' counters grow every second while they are overloaded, and are read at least every five.
    private static let quietTime = Duration.seconds(6)

    private var cpu = Episode(endingAfter: quietTime)
    private var memory = Episode(endingAfter: quietTime)
    private var sockets = Episode(endingAfter: quietTime)
    private var socketsText = ""
    private let memoryLimit = MemoryLimit.ofProcess

    /// Returns the start and the text of the problem, if there is one. `total`: a counter's sum over all processes.
    mutating func check(at now: Instant, total: (OverloadCounter) -> UInt64) -> (since: Instant, text: String)? {
        cpu.follow(total(.cpuSeconds), at: now)
        memory.follow(total(.memorySeconds), at: now)
        let cpuText = """
            the node is short of CPU, so visitors wait or are turned away; give it more CPU, add a node, \
            or rate-limit the busiest user or tenant
            """
        let memoryText = """
            slow transfers fill the node's buffers, so requests wait, are refused or are aborted; \
            give it more than its \(memoryLimit >> 20) MiB of memory, or add a node
            """
        let shortages = [(cpu, cpuText), (memory, memoryText), (sockets, socketsText)].compactMap { episode, text in
            episode.since(at: now).map { (since: $0, text: text) }
        }
        guard let since = shortages.map(\.since).min() else { return nil }
        return (since, shortages.map(\.text).joined(separator: ". Also, "))
    }

    /// Asks the kernel whether it throttles TCP. That matters only while some of the node's transfers wait.
    mutating func checkSockets(of workers: [WorkerProcess], at now: Instant) {
        guard workers.contains(where: { $0.counters[.bufferedBytes] > 0 }), let warning = TCPPressure.warning else { return }
        sockets.note(at: now)
        socketsText = warning
    }

    func render(_ workers: [WorkerProcess], into metrics: inout MetricsWriter) {
        metrics.family("piko_buffered_bytes", .gauge, "Memory of the transfers that wait for a slow client or service.")
        metrics.value(UInt64(workers.reduce(0) { $0 + $1.counters[.bufferedBytes] }))
        metrics.family("piko_reserved_bytes", .gauge, "The part of the buffer budget that is reserved for new HTTP/2 requests.")
        metrics.value(UInt64(clamping: workers.reduce(0) { $0 + $1.counters[.reservedBytes] }))
        metrics.family("piko_buffer_budget_bytes", .gauge, "The limit of piko_buffered_bytes: half of the node's memory.")
        metrics.value(UInt64(MemoryLimit.bufferBudget(of: memoryLimit)))
    }
}
