// How much a stream of datagrams may have on its way. Pure.
//
// Between a port and its agent lie relays and TCP buffers that would hold minutes of a slow flow. The far end acknowledges what it has read,
// so the sender sees that whole queue, and keeps it short.

/// Times in this module are nanoseconds, because arithmetic on `Duration` is too slow for each datagram.
let millisecond: UInt64 = 1_000_000
let second: UInt64 = 1_000_000_000

/// The sender's view of one stream.
struct SendWindow {
    private struct Sample {
        /// The offset of a write's first byte, and how much was unacknowledged before it.
        let offset: UInt64
        let ahead: Int
        let time: UInt64
    }

    /// Nothing is sent while an acknowledgement is this much later than the path explains.
    static let delayMax = 180 * millisecond
    static let sampleInterval = 5 * millisecond
    private static let delayTarget = 100 * millisecond
    private static let sizes = 32_768...8_388_608
    private static let usualSize = 262_144

    private var sent: UInt64 = 0
    private var acknowledged: UInt64 = 0
    private var size = usualSize
    /// At most one for every `sampleInterval`, so `delayMax` bounds their number.
    private var samples: [Sample] = []
    private var roundTrip: UInt64
    /// The shortest of the last few round trips without a queue. It lets `roundTrip` grow when the path changes.
    private var recent = (roundTrip: second, count: 0)
    /// Bytes before this offset were sent with a larger window.
    private var shrunkAt: UInt64 = 0

    init(roundTrip: UInt64) { self.roundTrip = min(roundTrip, second) }

    private var inFlight: Int { Int(sent - acknowledged) }

    /// How long the oldest unacknowledged write has been queued.
    func delay(at now: UInt64) -> UInt64 { samples.first.map { now - min(now, $0.time + roundTrip) } ?? 0 }

    /// A frame may begin within this many bytes.
    func room(at now: UInt64) -> Int { delay(at: now) >= Self.delayMax ? 0 : max(0, size - inFlight) }

    mutating func noteSent(_ count: Int, at now: UInt64) {
        if samples.last.map({ now >= $0.time + Self.sampleInterval }) ?? true {
            samples.append(Sample(offset: sent, ahead: inFlight, time: now))
        }
        sent += UInt64(count)
    }

    /// Returns false if the peer can't have read this much.
    mutating func acknowledge(_ total: UInt64, at now: UInt64) -> Bool {
        guard total >= acknowledged, total <= sent else { return false }
        let (wait, isUsed) = (delay(at: now), inFlight > size / 2)
        if wait > Self.delayTarget, acknowledged >= shrunkAt {
            (size, shrunkAt) = (max(Self.sizes.lowerBound, size / 2), sent)
        } else if wait < Self.delayTarget / 2, isUsed || size < Self.usualSize {
            size = min(Self.sizes.upperBound, size + Int(total - acknowledged) / 2)
        }
        acknowledged = total
        guard let index = samples.lastIndex(where: { $0.offset < total }) else { return true }
        let last = samples[index]
        measure(now - last.time, isUnqueued: last.ahead < Self.sizes.lowerBound / 2)
        // The sample stays while writes that it stands for are unacknowledged.
        let end = index + 1 < samples.count ? samples[index + 1].offset : sent
        samples.removeFirst(total < end ? index : index + 1)
        return true
    }

    private mutating func measure(_ time: UInt64, isUnqueued: Bool) {
        roundTrip = min(roundTrip, time)
        guard isUnqueued else { return }
        recent = (min(recent.roundTrip, time), recent.count + 1)
        if recent.count == 64 { (roundTrip, recent) = (recent.roundTrip, (second, 0)) }
    }
}
