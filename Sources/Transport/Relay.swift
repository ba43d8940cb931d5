// Carries bytes both ways between two channels until both directions have ended: TCP streams of tunnels, connections
// after an HTTP upgrade.
//
// Half-close is carried where both channels have it: the end of one direction becomes `finish` on the other side, and the
// opposite direction runs on. Back-pressure: a side is read only while the other side takes bytes; what was already on
// its way when reading stopped is bounded by the channel (a socket's receive buffers, a stream's window).
//
// Two sockets are joined by pumps of the core, which keep the same rules: then no byte comes through here, only the ends.
//
// Only a sender's own close arrives as an end. A side that breaks resets the other, and the death of this process resets both.
// A direction that has ended is still delivered, also if its sender then breaks. The relay lasts until the kernel has all bytes,
// because a closed channel waits only briefly for a slow reader.

public import PikoBase
public import PikoReactor

/// How a relay ended, and what it carried.
public struct RelayOutcome: Sendable {
    /// Bytes received from the left channel.
    public var leftBytes: UInt64 = 0
    /// Bytes received from the right channel.
    public var rightBytes: UInt64 = 0
    /// The error that ended it; nil when both directions came to their end.
    public var error: ChannelError?
    /// Who ended it: the left side is the client's.
    public var endedBy = ExchangeOutcome.completed
    /// Why Piko cut it, here or at the other end of a link.
    public var cause: FailureCause?
}

/// Two channels joined to each other. It owns both from `start` on.
public final class Relay: ChannelDelegate {
    let left: Channel
    let right: Channel
    private let ended: (RelayOutcome) -> Void
    private var outcome = RelayOutcome()
    /// Whether the left side has finished sending, even if its last bytes are still unread.
    public private(set) var leftHasClosed = false
    private var leftEnded = false
    private var rightEnded = false
    /// Whether a side has given all its bytes and their end to the kernel, or never will.
    private var leftIsSent = false
    private var rightIsSent = false
    private var isOver = false
    /// Copies the start of both directions. Set it before `start`.
    var tap: ExchangeTap?
    private let pace: (any TransferPace)?
    /// Whether the pace has stopped both sides.
    private(set) var isHeld = false
    /// What pumps had taken from each side before the relay.
    private var pumpedBefore: (left: UInt64, right: UInt64) = (0, 0)

    /// `ended` runs once, when the relay has let go of both channels. Bytes that are queued then are still sent.
    public init(_ left: Channel, _ right: Channel, pace: (any TransferPace)? = nil, ended: @escaping (RelayOutcome) -> Void) {
        self.left = left
        self.right = right
        self.pace = pace
        self.ended = ended
        super.init()
        left.delegate = self
        right.delegate = self
    }

    /// Bytes from the left side and from the right side so far.
    public var carriedBytes: (received: UInt64, sent: UInt64) {
        guard !isOver, let left = left as? Stream, let right = right as? Stream else { return (outcome.leftBytes, outcome.rightBytes) }
        return (
            outcome.leftBytes &+ left.pumpedBytes &- pumpedBefore.left, outcome.rightBytes &+ right.pumpedBytes &- pumpedBefore.right
        )
    }

    /// Starts to read both sides.
    public func start() {
        left.resetIfDropped()
        right.resetIfDropped()
        left.keepLastBytes(true)
        right.keepLastBytes(true)
        if let left = left as? Stream, let right = right as? Stream {
            pumpedBefore = (left.pumpedBytes, right.pumpedBytes)
            if pace == nil, tap == nil {
                // Bytes of this turn that still come here are written before the first that is pumped.
                _ = left.pump(to: right)
                _ = right.pump(to: left)
            }
        }
        left.resumeReading()
        right.resumeReading()
    }

    /// Ends both sides at once, as a reset.
    public func abort(for cause: FailureCause? = nil) {
        guard !isOver else { return }
        left.cutCause = cause
        right.cutCause = cause
        outcome.cause = cause
        left.abort()
        right.abort()
        outcome.endedBy = .gateway
        over(error: .reset)
    }

    /// The same, but a direction that has ended is still delivered.
    public func stop() {
        guard !isOver else { return }
        cut(left)
        cut(right)
        outcome.endedBy = .gateway
        over(error: .reset)
    }

    private func cut(_ side: Channel) {
        let hasAllBytes = side === left ? rightEnded : leftEnded
        if hasAllBytes { side.abortAfterDelivery() } else { side.abort() }
    }

    public override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        let other: Channel
        if channel === left {
            outcome.leftBytes &+= UInt64(bytes.count)
            other = right
        } else {
            outcome.rightBytes &+= UInt64(bytes.count)
            other = left
        }
        other.write(bytes.span)
        if !other.isWritable { channel.pauseReading() }
        if let tap { show(bytes.span, to: tap, from: channel, other) }
        guard let pace, pace.carried(bytes.count, goOn: { [weak self] in self?.endHold() }) else { return }
        isHeld = true
        left.pauseReading()
        right.pauseReading()
    }

    /// A direction moves to a pump once the tap has seen enough of it.
    private func show(_ bytes: Span<UInt8>, to tap: ExchangeTap, from channel: Channel, _ other: Channel) {
        let side: ExchangeTap.Side = channel === left ? .request : .response
        let wantedMore: Bool = tap.wantsMore(of: side)
        tap.take(bytes, of: side)
        guard wantedMore, !tap.wantsMore(of: side), pace == nil, let source = channel as? Stream, let target = other as? Stream else { return }
        if source.pump(to: target) { source.resumeReading() }
    }

    private func endHold() {
        guard isHeld, !isOver else { return }
        isHeld = false
        if right.isWritable { left.resumeReading() }
        if left.isWritable { right.resumeReading() }
    }

    public override func channelDrained(_ channel: Channel) {
        if !isHeld { (channel === left ? right : left).resumeReading() }
    }

    public override func channelEnding(_ channel: Channel) {
        if channel === left { leftHasClosed = true }
    }

    public override func channelEnded(_ channel: Channel) {
        if channel === left {
            leftHasClosed = true
            leftEnded = true
            right.finish()
        } else {
            rightEnded = true
            left.finish()
        }
        // A WebSocket reports `channelFinished` only for a `finish` after its peer's end.
        if leftEnded, rightEnded, channel.pendingBytes > 0 { channel.finish() }
        closeIfSent()
    }

    public override func channelFinished(_ channel: Channel) {
        if channel === left { leftIsSent = true } else { rightIsSent = true }
        closeIfSent()
    }

    private func closeIfSent() {
        guard leftEnded, rightEnded, !isOver else { return }
        if left.pendingBytes == 0 { leftIsSent = true }
        if right.pendingBytes == 0 { rightIsSent = true }
        if leftIsSent { left.close() }
        if rightIsSent { right.close() }
        if leftIsSent, rightIsSent { over(error: outcome.error) }
    }

    public override func channelFailed(_ channel: Channel, error: ChannelError) {
        guard !isOver else { return }
        if leftEnded, rightEnded {
            // What a WebSocket had left to send may be only its Close frame, which a peer need not wait for.
            if !(channel is WebSocketChannel) { outcome.error = error }
            return channelFinished(channel)
        }
        let other = channel === left ? right : left
        outcome.cause = channel.cutCause(after: error)
        outcome.endedBy = ExchangeOutcome(brokenAt: channel === left ? .client : .service, for: outcome.cause)
        other.cutCause = outcome.cause
        (other as? YamuxChannel)?.awaitsDelivery = true
        if channel.wasClosedByPeer(error) { other.close() } else { cut(other) }
        over(error: error)
    }

    private func over(error: ChannelError?) {
        guard !isOver else { return }
        isOver = true
        if let left = left as? Stream, let right = right as? Stream {
            outcome.leftBytes &+= left.pumpedBytes &- pumpedBefore.left
            outcome.rightBytes &+= right.pumpedBytes &- pumpedBefore.right
        }
        outcome.error = error
        ended(outcome)
    }
}

extension Channel {
    /// Whether the failure is the peer's own close of both directions, after all its bytes.
    package func wasClosedByPeer(_ error: ChannelError) -> Bool { error == .carrierLost && (self as? WebSocketChannel)?.wasCut != true }
}
