// The table of all slots of a slab. A running node keeps its slabs through upgrades, so a slot never changes its meaning.
//
//   0 to 255     full
//   256 to 355   failure causes from 49 on
//   356 to 617   new counters: take the next free number
//
// A node that has run for long may have leftovers in the slots from 256 on. So a gauge there must be set, not raised and lowered.

import PikoBase

enum CounterSlots {
    static let openAtTCPPorts = 255

    /// The slot of a cause at the clients' or the agents' port.
    static func slot(_ cause: FailureCause, _ port: PortLabel) -> Int { slot(cause: Int(cause.rawValue), isAgent: port == .upstream) }

    private static func slot(cause number: Int, isAgent: Bool) -> Int {
        switch number {
        case ..<36: (isAgent ? 156 : 120) + number
        // No agent is rejected for the first ten causes, so their slots were free.
        case ..<41: (isAgent ? 161 : 156) + number - 36
        // These concern only clients.
        case ..<49: 87 + number - 41
        default: 256 + 2 * (number - 49) + (isAgent ? 1 : 0)
        }
    }

    /// Every slot that is used or reserved, with what it counts.
    static var all: [(slot: Int, name: String)] {
        var all = [(slot: openAtTCPPorts, name: "openAtTCPPorts")]
        func add<Table: CaseIterable & RawRepresentable<Int>>(_ table: Table.Type) {
            for counter in table.allCases { all.append((counter.rawValue, "\(table).\(counter)")) }
        }
        let tables: [any (CaseIterable & RawRepresentable<Int>).Type] = [
            Counter.self, CertificateCounter.self, ClaimCounter.self, FleetCounter.self, LoginCounter.self, PortCounter.self,
            RelayCounter.self, StreamCounter.self, UDPCounter.self, OverloadCounter.self, OverloadGauge.self,
        ]
        for table in tables { add(table) }
        for counter in [HTTP2Counter.connections, .streams, .protocolErrors] { all.append((counter.slot, "HTTP2Counter.\(counter)")) }
        for limit in HTTP2Limit.allCases { all.append((HTTP2Counter.limit(limit).slot, "HTTP2Limit.\(limit)")) }
        for sizes in SizeHistogram.allCases { all += (0..<SizeHistogram.slots).map { (sizes.firstSlot + $0, "\(sizes).\($0)") } }
        for times in DurationHistogram.allCases { all += (0..<DurationHistogram.slots).map { (times.firstSlot + $0, "\(times).\($0)") } }
        for number in 0..<FailureCause.countMax {
            let cause = FailureCause(rawValue: UInt8(number))
            let name = cause.map { "\($0.name)" } ?? "reserved"
            all.append((slot(cause: number, isAgent: false), "proxy.\(name)"))
            if cause?.rejectsAgents != false { all.append((slot(cause: number, isAgent: true), "upstream.\(name)")) }
        }
        return all
    }
}
