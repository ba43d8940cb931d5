// One process's use of the node's quotas: what a request draws, and gives back.
//
// A stream is counted before the sum is compared with the limit, so that two processes never both take the last one. When each
// sees the other's, both step back and look again.

public import PikoBase
import Synchronization

/// Why nothing was drawn.
public enum QuotaRefusal: Error, Equatable, Sendable {
    /// As many streams are open as may be.
    case streams
    /// Requests come faster than they may.
    case requests
    /// No slot was to be had: more subjects are in use than the node can count.
    case noRoom
}

/// What one request drew. It is given back to the account that it came from, once.
public struct QuotaHold: Sendable {
    struct Part {
        var slot: Int
        var key: UInt64
        /// The limit under which its stream was counted; 0: it has none.
        var streamLimit: UInt32 = 0
        /// What its rate was charged, in nanoseconds; 0: nothing.
        var interval: UInt64 = 0
    }

    var first: Part?
    var second: Part?
    var count: Int { second != nil ? 2 : first != nil ? 1 : 0 }

    public init() {}

    /// Whether nothing is held.
    public var isEmpty: Bool { first == nil && second == nil }
}

/// Draws from the quotas of a region. For one thread.
public final class QuotaAccount {
    private let region: QuotaRegion
    private let slab: Int
    private var reserve = QuotaReserve()
    /// Asks for a call of `settle` after that time. Without it, the account keeps no reserve.
    public var settleLater: ((Duration) -> Void)?

    init(_ region: QuotaRegion, slab: Int) {
        self.region = region
        self.slab = slab
    }

    /// An account of its own for a program of one process, or a test.
    public convenience init() {
        let slots = QuotaRegion.windowMax
        let memory = SharedRegion(privateBytes: QuotaRegion.byteCount(slots: slots, slabs: 1))
        self.init(QuotaRegion(formatting: memory, slots: slots, slabs: 1), slab: 0)
    }

    /// Draws one request, with the stream that it is, from all the quotas, of which there are at most `Quota.countMax`, or from
    /// none of them. `now`: nanoseconds of the clock that all processes of the node share. Allocates nothing.
    /// `earlier`: what the request has drawn so far. The result includes it, and a refusal gives it back.
    public func draw(_ quotas: [Quota], after earlier: QuotaHold = QuotaHold(), now: UInt64) throws(QuotaRefusal) -> QuotaHold {
        precondition(earlier.count + quotas.count <= Quota.countMax, "too many quotas for one request")
        var hold = earlier
        do throws(QuotaRefusal) {
            for index in quotas.indices where quotas[index].limits.limitsRequests {
                let part = try draw(quotas[index], now)
                if hold.first == nil { hold.first = part } else { hold.second = part }
            }
        } catch {
            giveBack(&hold, withRate: true)
            throw error
        }
        return hold
    }

    /// Gives the streams back; `withRate`: the request as well, which is served elsewhere and drawn there. Nothing is held then.
    public func giveBack(_ hold: inout QuotaHold, withRate: Bool = false) {
        if let part = hold.first { giveBack(part, withRate) }
        if let part = hold.second { giveBack(part, withRate) }
        hold = QuotaHold()
    }

    // MARK: The reserve

    /// Gives back what was drawn for busy subjects and not used.
    public func settle() {
        for entry in reserve.removeAll() {
            if entry.time > 0 { refund(entry.time, entry.slot, entry.key) }
            if entry.streams > 0 { closeStreams(entry.slot, entry.streams) }
        }
    }

    private func growReserve(_ body: (inout QuotaReserve) -> Void) {
        guard let settleLater else { return }
        let wasEmpty = reserve.isEmpty
        body(&reserve)
        if wasEmpty, !reserve.isEmpty { settleLater(.nanoseconds(QuotaReserve.period)) }
    }

    private func chargeInAdvance(_ slot: Int, _ key: UInt64, cost: UInt64, ahead: UInt64, now: UInt64) {
        growReserve { reserve in
            let advance = reserve.charged(slot, key, cost: cost, ahead: ahead, now: now)
            if advance > 0 { region.arrival(slot) { word in _ = word.wrappingAdd(advance, ordering: .sequentiallyConsistent) } }
        }
    }

    // MARK: Bytes

    /// The furthest that a subject's transfers can be ahead of its rate.
    private static let aheadMax: UInt64 = 60_000_000_000

    /// Charges `bytes` to the subject, which may have so many a second; a second's worth may come at once. Returns by how many nanoseconds the
    /// subject is ahead of its rate. Allocates nothing.
    public func charge(_ bytes: UInt64, perSecond rate: UInt32, to subject: QuotaSubject, now: UInt64) -> UInt64 {
        guard rate > 0, let slot = region.slot(for: subject.key, slab: slab, now: now) else { return 0 }
        let cost = bytes.multipliedReportingOverflow(by: 1_000_000_000)
        let time = cost.overflow ? Self.aheadMax : cost.partialValue / UInt64(rate)
        if bytes > 0, reserve.takeTime(time, slot, subject.key) { return 0 }
        let next = region.arrival(slot) { word in
            var arrival = word.load(ordering: .relaxed)
            while true {
                // Another time is none that was written here.
                let base = arrival > now && arrival - now <= Self.aheadMax ? arrival : now
                let next = min(base + time, now + Self.aheadMax)
                if bytes == 0 { return next }
                let (isDone, found) = word.compareExchange(expected: arrival, desired: next, ordering: .sequentiallyConsistent)
                if isDone { return next }
                arrival = found
            }
        }
        if bytes > 0 { chargeInAdvance(slot, subject.key, cost: time, ahead: next - now, now: now) }
        return next - now > 1_000_000_000 ? next - now - 1_000_000_000 : 0
    }

    // MARK: One quota

    /// How often a slot is looked for that another process reclaims meanwhile, and how often the last stream.
    private static let triesMax = 8

    private func draw(_ quota: Quota, _ now: UInt64) throws(QuotaRefusal) -> QuotaHold.Part {
        if quota.limits.streams == 0 { throw .streams }
        if quota.limits.requestRate == 0 { throw .requests }
        for _ in 0..<Self.triesMax {
            guard let slot = region.slot(for: quota.subject.key, slab: slab, now: now) else { throw .noRoom }
            if let part = try draw(quota, slot, now) { return part }
        }
        throw .noRoom
    }

    /// nil: the slot is another subject's now.
    private func draw(_ quota: Quota, _ slot: Int, _ now: UInt64) throws(QuotaRefusal) -> QuotaHold.Part? {
        var part = QuotaHold.Part(slot: slot, key: quota.subject.key)
        if let limit = quota.limits.streams {
            guard try openStream(slot, part.key, limit, now) else { return nil }
            part.streamLimit = limit
        }
        guard let limit = quota.limits.requestRate, let rate = RequestRate(perSecond: limit) else { return part }
        guard charge(rate, slot, part.key, now) else {
            giveBack(part, false)
            throw .requests
        }
        part.interval = rate.interval
        if region.key(slot) == part.key { return part }
        giveBack(part, true)
        return nil
    }

    /// Counts a stream; false: the slot is another subject's now.
    private func openStream(_ slot: Int, _ key: UInt64, _ limit: UInt32, _ now: UInt64) throws(QuotaRefusal) -> Bool {
        if reserve.takeStream(slot, key, limit: limit) { return true }
        for _ in 0..<Self.triesMax {
            // A flood of refused requests only reads.
            if region.openStreams(slot) >= limit, region.key(slot) == key { throw .streams }
            region.setOpen(slot, slab, region.open(slot, slab) &+ 1)
            guard region.key(slot) == key else {
                closeStreams(slot, 1)
                return false
            }
            let open = region.openStreams(slot)
            if open <= limit {
                growReserve { $0.opened(slot, key, open: open, limit: limit, now: now) }
                return true
            }
            // Others may have tried at the same time, and step back as well.
            closeStreams(slot, 1)
        }
        throw .streams
    }

    private func closeStreams(_ slot: Int, _ closed: UInt32) {
        let count = region.open(slot, slab)
        if count > 0 { region.setOpen(slot, slab, count - min(count, closed)) }
    }

    /// Charges one request; false: it comes too early.
    private func charge(_ rate: RequestRate, _ slot: Int, _ key: UInt64, _ now: UInt64) -> Bool {
        if reserve.takeTime(rate.interval, slot, key) { return true }
        let next = region.arrival(slot) { word -> UInt64? in
            var arrival = word.load(ordering: .relaxed)
            while let next = rate.next(after: arrival, now: now) {
                let (isDone, found) = word.compareExchange(expected: arrival, desired: next, ordering: .sequentiallyConsistent)
                if isDone { return next }
                arrival = found
            }
            return nil
        }
        guard let next else { return false }
        chargeInAdvance(slot, key, cost: rate.interval, ahead: next - now, now: now)
        return true
    }

    private func giveBack(_ part: QuotaHold.Part, _ withRate: Bool) {
        // While the stream is counted, the slot stays the subject's.
        if withRate, part.interval > 0, !reserve.keepTime(part.interval, part.slot, part.key) { refund(part.interval, part.slot, part.key) }
        if part.streamLimit > 0, !reserve.keepStream(part.slot, part.key, limit: part.streamLimit) { closeStreams(part.slot, 1) }
    }

    private func refund(_ time: UInt64, _ slot: Int, _ key: UInt64) {
        guard region.key(slot) == key else { return }
        region.arrival(slot) { word in
            var arrival = word.load(ordering: .relaxed)
            while arrival >= time {
                let (isDone, found) = word.compareExchange(expected: arrival, desired: arrival - time, ordering: .sequentiallyConsistent)
                if isDone { return }
                arrival = found
            }
        }
    }
}
