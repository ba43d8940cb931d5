// The flows of one port or service, and their limits. Pure.
//
// Anyone can forge a source address. So a full table evicts only idle flows, and a client that has sent little gets few bytes back.

import PikoBase
package import PikoReactor

/// The bounds of one table.
package struct FlowLimits: Equatable {
    package var flowsMax = 8_192
    /// For each IPv4 address or IPv6 /64.
    package var perAddressMax = 2_048
    /// New flows in a second. Zero: no limit.
    package var rateMax = 0
    /// What a flow that is not established may be sent beyond `FlowTable.replyFactor` times its own bytes. The flows of one address
    /// share as much each second. Zero: no limit.
    package var replyBytesMax = 0

    package init() {}
}

/// The datagrams between one client and the service.
package struct Flow {
    var id: UInt64
    package var path: DatagramPath
    package var started: UInt64
    package var lastUsed: UInt64
    package var bytesIn: UInt64 = 0
    package var bytesOut: UInt64 = 0
    /// How often the direction has changed, up to four.
    var turns: UInt8 = 0
    fileprivate var isOpen = true
    /// The flows of one address form a ring.
    fileprivate var next = 0
    fileprivate var previous = 0

    init(id: UInt64, path: DatagramPath, now: UInt64) { (self.id, self.path, started, lastUsed) = (id, path, now, now) }

    /// Whether the client has twice gone on after an answer.
    var isEstablished: Bool { turns >= 4 }

    /// WireGuard's keep-alives come every 25 s.
    fileprivate func mayBeEvicted(at now: UInt64) -> Bool { isOpen && now >= lastUsed + (isEstablished ? 40 : 2) * second }
}

/// Flows by number and by slot. A flow keeps its slot.
struct FlowTable {
    enum Room: Equatable {
        case free
        case evicting(slot: Int)
        case tableFull, addressFull, tooFast
    }

    private struct Source {
        /// The next candidate for eviction.
        var hand: Int
        var count = 0
        var credit: Int
        var refilled: UInt64
    }

    static let idleTime = 120 * second
    static let replyFactor = 10
    /// IP and UDP headers count too, or empty replies would be free.
    private static let packetBytes = 28
    private static let candidatesMax = 8

    var limits = FlowLimits()
    private(set) var flows: [Flow] = []
    private var slots: [UInt64: Int] = [:]
    private var sources: [IPAddress: Source] = [:]
    private var free: [Int] = []
    private var hand = 0
    private var rate = (second: UInt64(0), count: 0)

    var count: Int { slots.count }

    func slot(of id: UInt64) -> Int? { slots[id] }

    func slots(where isMeant: (Flow) -> Bool) -> [Int] { flows.indices.filter { flows[$0].isOpen && isMeant(flows[$0]) } }

    /// Decides on a new flow in constant time. `mayGrow`: whether the process has room for one more.
    mutating func room(for peer: IPAddress, mayGrow: Bool, now: UInt64) -> Room {
        if rate.second != now / second { rate = (now / second, 0) }
        if limits.rateMax > 0, rate.count >= limits.rateMax { return .tooFast }
        if var source = sources[peer.source], source.count >= limits.perAddressMax {
            defer { sources[peer.source] = source }
            for _ in 0..<Self.candidatesMax {
                if flows[source.hand].mayBeEvicted(at: now) { return .evicting(slot: source.hand) }
                source.hand = flows[source.hand].next
            }
            return .addressFull
        }
        if count < limits.flowsMax, mayGrow { return .free }
        for _ in 0..<min(Self.candidatesMax, flows.count) {
            hand = (hand + 1) % flows.count
            if flows[hand].mayBeEvicted(at: now) { return .evicting(slot: hand) }
        }
        return .tableFull
    }

    /// Adds a flow whose number is not in the table, and returns its slot.
    mutating func insert(_ flow: Flow) -> Int {
        let slot = free.popLast() ?? flows.count
        if slot == flows.count { flows.append(flow) } else { flows[slot] = flow }
        var source = sources[flow.path.peer.source] ?? Source(hand: slot, credit: limits.replyBytesMax, refilled: flow.lastUsed)
        link(source.count == 0 ? slot : flows[source.hand].previous, slot)
        link(slot, source.hand)
        source.count += 1
        sources[flow.path.peer.source] = source
        slots[flow.id] = slot
        rate.count += 1
        return slot
    }

    mutating func remove(_ slot: Int) -> Flow {
        let flow = flows[slot]
        link(flow.previous, flow.next)
        if var source = sources[flow.path.peer.source] {
            source.count -= 1
            if source.hand == slot { source.hand = flow.next }
            sources[flow.path.peer.source] = source.count > 0 ? source : nil
        }
        flows[slot].isOpen = false
        slots[flow.id] = nil
        free.append(slot)
        if slots.isEmpty { (flows, slots, sources, free) = ([], [:], [:], []) }
        return flow
    }

    private mutating func link(_ first: Int, _ next: Int) {
        flows[first].next = next
        flows[next].previous = first
    }

    /// The client has sent a datagram.
    mutating func noteRequest(_ slot: Int, bytes: Int, now: UInt64) {
        flows[slot].lastUsed = now
        flows[slot].bytesIn &+= UInt64(bytes)
        if flows[slot].isEstablished { return }
        flows[slot].turns += flows[slot].turns % 2
        if limits.replyBytesMax > 0 { _ = charge(-Self.replyFactor * (bytes + Self.packetBytes), to: flows[slot].path.peer, now) }
    }

    /// Counts a datagram for the client. Returns false if it must be dropped.
    mutating func permitsReply(_ slot: Int, bytes: Int, now: UInt64) -> Bool {
        // With a limit, only the client keeps a flow open. Otherwise a service could stream to a forged address for ever.
        if limits.replyBytesMax == 0 { flows[slot].lastUsed = now }
        if !flows[slot].isEstablished {
            let flow = flows[slot]
            if limits.replyBytesMax > 0 {
                let earned = UInt64(limits.replyBytesMax) &+ UInt64(Self.replyFactor) &* flow.bytesIn
                guard flow.bytesOut &+ UInt64(bytes) <= earned, charge(bytes + Self.packetBytes, to: flow.path.peer, now) else {
                    // The client's next datagram still counts as going on.
                    flows[slot].turns |= 1
                    return false
                }
            }
            flows[slot].turns |= 1
        }
        flows[slot].bytesOut &+= UInt64(bytes)
        return true
    }

    private mutating func charge(_ bytes: Int, to peer: IPAddress, _ now: UInt64) -> Bool {
        guard let index = sources.index(forKey: peer.source) else { return false }
        var source = sources.values[index]
        if now >= source.refilled + second { (source.credit, source.refilled) = (max(source.credit / 2, limits.replyBytesMax), now) }
        let isCovered = source.credit >= bytes
        if isCovered { source.credit -= bytes }
        sources.values[index] = source
        return isCovered
    }
}
