// The source ports of flows that have just ended. Pure.
//
// A service knows a client only by its source port. A new flow with the same port would get that client's late datagrams and its session.

/// The ports that one service's new flows must not have.
struct PortQuarantine {
    /// Linux has about 28,000 source ports, and DNS can use all of them in a few seconds.
    static let portsMax = 4_096

    private var ends: [UInt16: UInt64] = [:]

    func contains(_ port: UInt16, now: UInt64) -> Bool { now < ends[port] ?? 0 }

    /// Half of the room is kept for established flows, so that a flood of single datagrams can't take it.
    mutating func add(_ port: UInt16, isEstablished: Bool, now: UInt64) {
        if ends.count < Self.portsMax / (isEstablished ? 1 : 2) { ends[port] = now + FlowTable.idleTime }
    }

    mutating func expire(now: UInt64) { if ends.values.contains(where: { now >= $0 }) { ends = ends.filter { now < $1 } } }
}
