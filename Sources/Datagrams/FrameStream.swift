// One stream of frames, at either end: its first frames, its acknowledgements and its end.
//
// The agent speaks first, and the other end sends nothing until it has that greeting. So no frame reaches a TCP or HTTP service, whatever
// the versions of the agents, workers and nodes on the way.

import PikoBase
import PikoMemory
package import PikoReactor

/// Keeps itself alive through its channel.
package final class FrameStream: ChannelDelegate {
    private let context: DatagramContext
    private let channel: Channel
    private let started: UInt64
    private var reader = FrameReader()
    private var received: UInt64 = 0
    private var acknowledged: UInt64 = 0
    private var acknowledgedAt: UInt64 = 0
    /// The frame that the peer has to begin with, until it has come.
    private var expected: (kind: Frame.Kind, then: (FrameStream, UInt64) -> Void)?
    private var hasSentEnd = false
    private var heardAt: UInt64 = 0
    private var ended: ((FrameStream) -> Void)?
    private lazy var deadline = CallbackTimer(context.loop) { [unowned self] in abort() }
    private lazy var acknowledger = CallbackTimer(context.loop) { [unowned self] in acknowledge() }
    private(set) var window = SendWindow(roundTrip: 0)
    /// Gets the datagrams, even after another stream has replaced this one.
    var lane: Lane?

    static let openTime = Duration.seconds(10)
    /// How late an acknowledgement may be: if nothing else arrives either, and at all.
    private static let silenceMax = 3 * second
    private static let delayMax = 15 * second
    private static let endTime = Duration.seconds(3)
    private static let acknowledgeTime = Duration.milliseconds(20)
    private static let acknowledgeBytes: UInt64 = 16_384

    /// `started`: when the round trip began that ends with the peer's first frame. `ended` runs once.
    init(_ context: DatagramContext, _ channel: Channel, started: UInt64, ended: @escaping (FrameStream) -> Void) {
        (self.context, self.channel, self.started, self.ended) = (context, channel, started, ended)
    }

    var isOpen: Bool { ended != nil }
    var wasGreeted: Bool { expected == nil }

    /// Whether its path seems to be dead.
    var isStalled: Bool {
        let delay = window.delay(at: context.now)
        return delay > Self.delayMax || min(delay, context.now - heardAt) > Self.silenceMax
    }

    /// How many bytes of frames it takes now.
    var room: Int { channel.isWritable ? window.room(at: context.now) : 0 }

    func start(
        early: Span<UInt8>, expecting kind: Frame.Kind, within time: Duration = openTime, then: @escaping (FrameStream, UInt64) -> Void
    ) {
        expected = (kind, then)
        deadline.schedule(after: time)
        channel.delegate = self
        channel.resumeReading()
        read(early)
    }

    /// Sends a frame that is outside the window.
    func say(_ kind: Frame.Kind, _ value: UInt64 = 0) {
        guard isOpen, !hasSentEnd else { return }
        hasSentEnd = kind == .end
        let payload = kind == .open || kind == .greeting ? Frame.magic : []
        let header = Frame.header(kind, value, length: payload.count)
        channel.write(header.span)
        if !payload.isEmpty { channel.write(payload.span) }
    }

    /// Sends whole frames.
    func send(_ frames: Span<UInt8>) {
        window.noteSent(frames.count, at: context.now)
        channel.write(frames)
        if context.now - acknowledgedAt >= SendWindow.sampleInterval { acknowledge() }
    }

    private func acknowledge() {
        guard received != acknowledged, channel.isWritable else { return }
        (acknowledged, acknowledgedAt) = (received, context.now)
        acknowledger.cancel()
        say(.acknowledge, received)
    }

    // MARK: The end

    /// Asks the other end to replace this stream soon.
    package func leave() { end(with: .leave) }

    /// Sends nothing more. What the peer has already sent still arrives.
    func finish() { end(with: .end) }

    private func end(with kind: Frame.Kind) {
        say(kind)
        if isOpen, !deadline.isScheduled { deadline.schedule(after: Self.endTime) }
    }

    func abort() {
        channel.abort()
        over()
    }

    private func over() {
        deadline.cancel()
        acknowledger.cancel()
        let told = ended.take()
        lane.take()?.detach(self)
        told?(self)
    }

    // MARK: Receiving

    private func read(_ bytes: Span<UInt8>) {
        heardAt = context.now
        let isValid = reader.read(bytes) { frame, payload in if isOpen { take(frame, payload) } }
        context.flush()
        guard isOpen else { return }
        guard isValid else { return abort() }
        if received - acknowledged >= Self.acknowledgeBytes { acknowledge() }
        if received != acknowledged, !acknowledger.isScheduled { acknowledger.schedule(after: Self.acknowledgeTime) }
        lane?.flush()
    }

    private func take(_ frame: Frame, _ payload: Span<UInt8>) {
        if let first = expected {
            guard frame.kind == first.kind, [UInt8](copying: payload) == Frame.magic else { return abort() }
            expected = nil
            deadline.cancel()
            window = SendWindow(roundTrip: context.now - started)
            return first.then(self, frame.value)
        }
        switch frame.kind {
        case .datagram:
            received += UInt64(frame.size)
            lane?.receive(payload, flow: frame.value)
        case .close:
            received += UInt64(frame.size)
            lane?.close(flow: frame.value)
        case .acknowledge: if !window.acknowledge(frame.value, at: context.now) { abort() }
        case .leave: if let lane { lane.replace(self) } else { abort() }
        case .end:
            say(.end)
            channel.close()
            over()
        case .open, .greeting: abort()
        case nil: break
        }
    }

    package override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) { read(bytes.span) }

    package override func channelDrained(_ channel: Channel) {
        acknowledge()
        lane?.flush()
    }

    package override func channelEnded(_ channel: Channel) { abort() }
    package override func channelFailed(_ channel: Channel, error: ChannelError) { over() }
}
