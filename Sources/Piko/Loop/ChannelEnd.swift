// The application's end of a channel: turns callbacks into async reads and writes, with back-pressure in both directions.

internal import Glibc
internal import PikoBase
internal import PikoMemory
internal import PikoReactor
internal import PikoTransport
internal import PikoTunnels

/// The state behind a `PikoConnection`.
final class ChannelEnd: ChannelDelegate, DrainableConnection, @unchecked Sendable {
    /// Reading pauses when this many bytes are unread. Bytes already in flight still arrive.
    private static let unreadBytesMax: Int = 65_536
    /// Smaller chunks are joined, so that tiny packets can't cost an allocation each.
    private static let chunkBytesMin: Int = 4_096
    /// A large write is queued in slices, so that the queue stays bounded.
    private static let sliceBytes: Int = 65_536

    /// Called once, when the library has let go of the channel.
    var released: (() -> Void)?
    private let loop: Loop
    private let flushTime: Duration
    private let readable: Condition
    private let writable: Condition
    /// nil once the connection is closed, broken or detached.
    private var channel: Channel?
    /// The channel that knows whether the peer has acknowledged our bytes.
    private var socket: Channel?
    /// What calls throw once `channel` is nil.
    private var failure: PikoError = .closed
    private var unread: [[UInt8]] = []
    private var unreadBytes: Int = 0
    private var isPaused: Bool = true
    private var isWriting: Bool = false
    private var hasFinished: Bool = false
    private var peerHasFinished: Bool = false
    /// Sending failed. Bytes that arrived earlier can still be read.
    private var isBroken: Bool = false
    private var isClosing: Bool = false
    private var isDetaching: Bool = false
    private var detached: OwnedDescriptor?

    init(_ channel: Channel, socket: Channel, early: Span<UInt8>, loop: Loop, flushTime: Duration) {
        self.channel = channel
        self.socket = socket
        self.loop = loop
        self.flushTime = flushTime
        readable = Condition(loop)
        writable = Condition(loop)
        super.init()
        store(early)
        channel.delegate = self
        channel.resetIfDropped()
        channel.keepLastBytes(true)
        channel.pauseReading()
    }

    private func openChannel() throws(PikoError) -> Channel {
        if Task.isCancelled { throw .cancelled }
        guard let channel, !isClosing, !isDetaching else { throw failure }
        return channel
    }

    // MARK: Reading and writing

    @LoopActor
    func read() async throws(PikoError) -> [UInt8]? {
        while true {
            if Task.isCancelled { throw .cancelled }
            if isDetaching || isClosing || channel == nil && failure == .closed { throw .closed }
            self.channel?.keepLastBytes(true)
            if !unread.isEmpty {
                unreadBytes -= unread[0].count
                return unread.removeFirst()
            }
            if peerHasFinished { return nil }
            let channel: Channel = try openChannel()
            if exchange(&isPaused, with: false) { channel.resumeReading() }
            await readable.wait { !unread.isEmpty || isPaused || peerHasFinished || self.channel == nil }
        }
    }

    @LoopActor
    func write(_ bytes: [UInt8]) async throws(PikoError) {
        while isWriting {
            await writable.wait { !isWriting }
            if Task.isCancelled { throw .cancelled }
        }
        isWriting = true
        var offset: Int = 0
        defer {
            // The peer must not take half a message for a whole one.
            if offset > 0, offset < bytes.count, !isBroken { abort() }
            isWriting = false
            writable.signal()
        }
        repeat {
            let channel: Channel = try openChannel()
            if hasFinished { throw .closed }
            if isBroken { throw .connectionLost(reason: TunnelListener.text(.reset)) }
            // An application that only writes must learn at once that its peer has left.
            channel.keepLastBytes(false)
            if channel.isWritable {
                offset += send(bytes.span.extracting(offset..<bytes.count), to: channel)
            } else {
                await writable.wait { hasFinished || self.channel?.isWritable ?? true }
            }
        } while offset < bytes.count
    }

    /// Sends or queues the start of `bytes`, and returns how many it took.
    private func send(_ bytes: Span<UInt8>, to channel: Channel) -> Int {
        var (sent, queuedMax): (Int, Int) = (0, Self.sliceBytes)
        if let stream = channel as? Stream {
            let isLarge: Bool = bytes.count >= Self.sliceBytes
            // A large write goes straight to the kernel. If the kernel fills up, a few queued bytes tell us when it has room again.
            stream.setMarks(high: isLarge ? 0 : Self.sliceBytes, low: 0)
            if isLarge {
                if let count = stream.sendNow(bytes) { sent = count } else { isBroken = true }
                queuedMax = Self.chunkBytesMin
            }
        }
        let end: Int = min(bytes.count, sent + queuedMax)
        channel.write(bytes.extracting(sent..<end))
        return end
    }

    // MARK: Closing

    @LoopActor
    func finish() async {
        while isWriting, !Task.isCancelled { await writable.wait { !isWriting } }
        if isWriting { return abort() }
        guard !hasFinished, !isDetaching else { return }
        hasFinished = true
        channel?.finish()
        writable.signal()
    }

    /// Waits until the server has the written bytes, because the application may exit right afterwards. Returns why it doesn't.
    @LoopActor @discardableResult
    func close() async -> PikoError? {
        guard channel != nil, !isDetaching else { return nil }
        if isWriting {
            abort()
            return nil
        }
        isClosing = true
        unread = []
        if socket?.awaitsPeer == true {
            await finish()
            // Keep reading and discarding: the peer may not read until it has finished writing.
            channel?.resumeReading()
            await readable.poll(deadline: loop.now + flushTime) { socket?.awaitsPeer != true }
        }
        guard let channel else { return peerHasFinished || failure == .closed ? nil : failure }
        let isLate: Bool = socket?.awaitsPeer == true && !Task.isCancelled
        channel.close()
        end(.closed)
        if channel is TLSChannel || channel is WebSocketChannel {
            // Its end takes two turns to reach the kernel. An exit before that would be a reset.
            for _ in 0..<2 { await readable.wait(deadline: loop.now + .microseconds(1)) { false } }
        }
        return isLate ? .connectionLost(reason: "the server did not acknowledge the last bytes in time") : nil
    }

    /// The application has dropped the connection. Unless it had finished, its message may be incomplete.
    @LoopActor
    func dropped() async { if hasFinished { await close() } else { abort() } }

    @LoopActor
    func abort() {
        guard let channel else { return }
        channel.abort()
        unread = []
        end(.closed)
    }

    /// A byte stream has no point at which the library could end it early.
    func finishSoon() {}

    private func end(_ reason: PikoError) {
        guard channel != nil else { return }
        channel = nil
        socket = nil
        failure = reason
        readable.signal()
        writable.signal()
        released.take()?()
    }

    // MARK: Detaching

    @LoopActor
    func detach() async throws(PikoError) -> Int32 {
        let stream: Stream? = try openChannel() as? Stream
        if hasFinished || isWriting { throw .closed }
        isDetaching = true
        do throws(SystemError) {
            if let stream, unread.isEmpty {
                stream.detach()
                await readable.wait { !stream.isAlive }
                if let descriptor = detached.take(), channel != nil {
                    if unread.isEmpty {
                        end(.closed)
                        return descriptor.take()
                    }
                    // Bytes arrived while the socket was leaving the loop, and they can't be put back.
                    channel = try Stream(loop, adopting: descriptor)
                }
            }
            if let channel, !Task.isCancelled { return try relayToSocketPair(channel) }
        } catch {
            abort()
            throw PikoError(error)
        }
        abort()
        throw Task.isCancelled ? .cancelled : failure
    }

    private func relayToSocketPair(_ channel: Channel) throws(SystemError) -> Int32 {
        var pair: DescriptorPair = try Sockets.pair(.stream)
        (channel as? Stream)?.setMarks(high: Self.sliceBytes, low: 0)
        let near: Stream = try Stream(loop, adopting: pair.takeFirst())
        for chunk in exchange(&unread, with: []) { near.write(chunk.span) }
        let released: (() -> Void)? = released.take()
        end(.closed)
        let relay: Relay = Relay(channel, near) { _ in released?() }
        relay.start()
        if peerHasFinished { relay.channelEnded(channel) }
        let far: Int32 = pair.takeSecond().take()
        _ = fcntl(far, F_SETFL, O_NONBLOCK)
        return far
    }

    // MARK: Callbacks

    private func store(_ bytes: Span<UInt8>) {
        if bytes.isEmpty { return }
        let chunk: [UInt8] = [UInt8](copying: bytes)
        if unread.last?.count ?? .max < Self.chunkBytesMin { unread[unread.count - 1] += chunk } else { unread.append(chunk) }
        unreadBytes += bytes.count
    }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        if isClosing { return }
        store(bytes.span)
        if unreadBytes >= Self.unreadBytesMax, !exchange(&isPaused, with: true) { channel.pauseReading() }
        readable.signal()
    }

    override func channelEnded(_ channel: Channel) {
        if isBroken {
            channel.abort()
            return channelFailed(channel, error: .reset)
        }
        peerHasFinished = true
        readable.signal()
    }

    override func channelDrained(_ channel: Channel) { writable.signal() }

    override func channelFailed(_ channel: Channel, error: ChannelError) {
        // The original server ends a connection by dropping the WebSocket without a Close frame.
        if channel.wasClosedByPeer(error) { peerHasFinished = true }
        end(.connectionLost(reason: TunnelListener.text(error)))
    }

    override func streamDetached(_ stream: Stream, descriptor: consuming OwnedDescriptor, unsent: Span<UInt8>) {
        detached = consume descriptor
        readable.signal()
    }
}
