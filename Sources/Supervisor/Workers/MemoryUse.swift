// Estimates the memory of a node's processes. The exact figure, PSS, needs the right to trace a worker and a walk of its page tables.

import PikoBase
import PikoReactor

/// Counts the pages that workers share once.
enum MemoryUse {
    static func bytes(supervisor: Int32, workers: [Int32]) -> UInt64 {
        let ofWorkers = workers.compactMap { pages(of: $0) }
        let own = ofWorkers.reduce(0) { $0 &+ ($1.resident - $1.shared) }
        // Workers map the same program, libraries and tables.
        let shared = ofWorkers.map { $0.shared }.max() ?? 0
        let ofSupervisor = pages(of: supervisor)?.resident ?? 0
        return (ofSupervisor &+ own &+ shared) &* System.pageBytes
    }

    private static func pages(of pid: Int32) -> (resident: UInt64, shared: UInt64)? {
        guard let text = try? FileContents.read("/proc/\(pid)/statm", bytesMax: 4_096) else { return nil }
        let fields = String(decoding: text, as: UTF8.self).split(separator: " ")
        guard fields.count > 2, let resident = UInt64(fields[1]), let shared = UInt64(fields[2]) else { return nil }
        return (resident, min(shared, resident))
    }
}
