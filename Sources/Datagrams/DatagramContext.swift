// What all UDP ports or services of a process share: buffers, counters and the limit of flows.

import PikoBase
package import PikoReactor
package import PikoTelemetry

/// One for each loop.
package final class DatagramContext {
    package let loop: Loop
    package let counters: Counters
    package let flowsMax: Int
    let batch = DatagramBatch()
    /// No flow takes one of these as its source port, or a stopped service could not start again.
    var servicePorts: Set<UInt16> = []
    var flowCount = 0 { didSet { counters.set(openFlows: flowCount) } }

    /// Each table may have this many flows, however full the others are.
    private static let flowsGuaranteed = 128

    package init(_ loop: Loop, counters: Counters, flowsMax: Int) {
        (self.loop, self.counters, self.flowsMax) = (loop, counters, flowsMax)
    }

    var now: UInt64 { loop.now.nanoseconds }

    func count(_ counter: UDPCounter, _ amount: Int = 1) { counters.count(udp: counter, amount) }

    func mayGrow(from count: Int) -> Bool { flowCount < flowsMax || count < Self.flowsGuaranteed }

    /// Carries out and counts a table's decision. Returns whether the flow may be added.
    func take(_ room: FlowTable.Room, evict: (Int) -> Void) -> Bool {
        switch room {
        case .free: return true
        case .evicting(let slot):
            count(.flowsEvicted)
            evict(slot)
            return true
        case .tableFull: count(.flowLimit)
        case .addressFull: count(.addressLimit)
        case .tooFast: count(.rateLimit)
        }
        return false
    }

    /// Sends the queued datagrams. Call it before a socket closes.
    func flush() {
        let lost = batch.flush()
        if lost > 0 { count(.sendFailed, lost) }
    }
}
