// Remembers a minute of each endpoint's counters, so that status can judge a share of errors. Pure.

import PikoBase
import PikoDocuments
import PikoMemory
import PikoTelemetry

struct RecentTraffic {
    private struct Totals {
        var requests: UInt64 = 0
        var errors: UInt64 = 0
    }

    /// The oldest first.
    private var snapshots: [(time: Instant, totals: [ExactName: Totals])] = []

    private static let spacing = Duration.seconds(4)

    mutating func note(_ entries: [TrafficEntry], at now: Instant) {
        if let last = snapshots.last, now - last.time < Self.spacing { return }
        var totals: [ExactName: Totals] = [:]
        for entry in entries {
            let name = String(decoding: entry.name, as: UTF8.self)
            totals[name] = Totals(requests: entry.requests &+ entry[.connections], errors: entry[.status5xx] &+ entry[.cutResponses])
        }
        snapshots.append((now, totals))
        while snapshots.count > 1, now - snapshots[1].time >= ServiceWatch.window { snapshots.removeFirst() }
    }

    func complete(_ entry: inout EndpointEntry) {
        let requests = entry.requests &+ entry.connections
        var before = snapshots.first?.totals[entry.name.whole] ?? Totals()
        // An endpoint that has lost its counters starts again at zero.
        if before.requests > requests || before.errors > entry.errors { before = Totals() }
        guard requests > before.requests else { return }
        entry.recentRequests = requests - before.requests
        entry.recentErrors = entry.errors - before.errors
    }
}
