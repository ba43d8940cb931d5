// Counts what each tenant uses, in memory that all processes of the node share. Running transfers are counted every few seconds, so that little
// is lost if a worker dies.

import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport

/// What has been counted of a request so far.
struct CountedBytes {
    var received: UInt64 = 0
    var sent: UInt64 = 0

    /// For a request that is over: nothing is left to count.
    static let all = CountedBytes(received: .max, sent: .max)
}

/// Adds to the totals of tenants.
final class UsageCounter {
    private let loop: Loop
    private let region: TrafficRegion
    let tally: TrafficTally

    init?(_ loop: Loop, opening memory: SharedRegion) {
        guard let region = TrafficRegion(opening: memory, at: 0) else { return nil }
        self.loop = loop
        self.region = region
        tally = TrafficTally(loop, region)
    }

    /// The place of the endpoint's tenant; nil for an endpoint without a tenant.
    private func place(of endpoint: Endpoint) -> TrafficPlace? {
        guard !endpoint.tenant.isEmpty else { return nil }
        let seconds = loop.now.nanoseconds / 1_000_000_000
        if let known = endpoint.usage, region.isGood(known, now: seconds) {
            region.touch(known, now: seconds)
            return known
        }
        let found = region.place(of: TenantUsage.key(endpoint.tenant).span, now: seconds, evictsIdle: false)
        endpoint.usage = found
        return found
    }

    func add(_ endpoint: Endpoint, _ column: TrafficColumn, _ amount: UInt64 = 1) {
        if let place = place(of: endpoint) { tally.add(place, column, amount) }
    }

    /// Adds the bytes that were not counted yet.
    func add(_ endpoint: Endpoint, received: UInt64, sent: UInt64, since counted: inout CountedBytes) {
        guard let place = place(of: endpoint) else { return }
        if received > counted.received { tally.add(place, .bytesIn, received - counted.received) }
        if sent > counted.sent { tally.add(place, .bytesOut, sent - counted.sent) }
        counted = CountedBytes(received: max(received, counted.received), sent: max(sent, counted.sent))
    }

    /// Adds what a running request or stream has carried so far, unless another process counts it.
    func add(_ request: RequestPhases, _ carried: @autoclosure () -> (received: UInt64, sent: UInt64), since counted: inout CountedBytes) {
        guard !request.origin.isRelayed, let endpoint = request.countedEndpoint, !endpoint.tenant.isEmpty else { return }
        let carried = carried()
        add(endpoint, received: carried.received, sent: carried.sent, since: &counted)
    }
}
