// A lane is a share of a port's flows on their way to one agent. It outlives the streams that carry it, and has the only queue of datagrams.

import PikoMemory
import PikoTelemetry

/// The sending half, which both ends have. Subclasses receive.
class Lane {
    final let context: DatagramContext
    /// Names the lane at the agent. Whoever knows it can take the lane's flows over.
    final let secret: UInt64
    final var flowCount = 0
    final private(set) var stream: FrameStream?
    private var queue = ByteBuffer()
    /// When the queue was last empty.
    private var queuedAt: UInt64 = 0

    private static let queueBytesMax = 2_097_152
    /// How much time the queue may span, with a stream and without one.
    private static let waitMax = 50 * millisecond
    private static let gapMax = 230 * millisecond
    /// A flow's first datagram may have to wait for several long round trips.
    private static let openingMax = 2 * second

    init(_ context: DatagramContext, secret: UInt64) { (self.context, self.secret) = (context, secret) }

    func receive(_ datagram: Span<UInt8>, flow: UInt64) {}
    func close(flow: UInt64) {}
    /// The peer asks for another stream in place of this one.
    func replace(_ old: FrameStream) {}
    func streamStalled() {}

    final var isQueueEmpty: Bool { queue.isEmpty }

    /// Queues a frame until `flush`.
    final func add(_ kind: Frame.Kind, flow: UInt64, _ payload: Span<UInt8>, now: UInt64) {
        guard payload.count <= Frame.payloadBytesMax else { return context.count(.tooLarge) }
        if now != queuedAt {
            discard(olderThan: stream == nil ? Self.openingMax : Self.waitMax)
            if queue.isEmpty { queuedAt = now }
            // A gap between two streams that is a little too long costs only its excess.
            guard now - queuedAt < Self.gapMax else { return context.count(.noAgent) }
        }
        guard queue.count + payload.count < Self.queueBytesMax else { return context.count(.congested) }
        Frame.write(kind, flow, payload, into: &queue)
    }

    /// Sends as many frames as the stream takes.
    final func flush() {
        guard !queue.isEmpty, let stream else { return }
        discard(olderThan: Self.waitMax)
        let room = stream.room
        let size = room >= queue.count ? queue.count : measure(upTo: room).bytes
        guard size > 0 else { return }
        queue.withSpan(0..<size) { stream.send($0) }
        queue.consume(size)
    }

    /// The frames that begin before `limit`.
    private func measure(upTo limit: Int) -> (bytes: Int, datagrams: Int) {
        queue.withSpan(0..<queue.count) { bytes in
            var (offset, count) = (0, 0)
            while offset < limit, let frame = Frame(bytes, at: offset) {
                offset += frame.size
                if frame.kind == .datagram { count += 1 }
            }
            return (offset, count)
        }
    }

    /// Late data is worse than lost data.
    final func discard(olderThan age: UInt64) {
        guard !queue.isEmpty, context.now - queuedAt >= age else { return }
        context.count(stream == nil ? .noAgent : .congested, measure(upTo: queue.count).datagrams)
        queue.removeAll()
    }

    /// Sends on this stream from now on, or on none.
    final func attach(_ new: FrameStream?) {
        discard(olderThan: Self.openingMax)
        queuedAt = context.now
        new?.lane = self
        exchange(&stream, with: new)?.finish()
        flush()
    }

    final func detach(_ old: FrameStream) { if stream === old { stream = nil } }

    /// Called every second.
    final func tidy() {
        discard(olderThan: Self.openingMax)
        if context.now - queuedAt > second { queue.releaseIfEmpty() }
        guard let stream, stream.isStalled else { return }
        streamStalled()
        stream.abort()
    }
}
