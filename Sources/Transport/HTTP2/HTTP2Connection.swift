// An HTTP/2 connection over a channel, in either role: feeds `HTTP2Session`, gives its streams to `HTTP2Channel`s and keeps the time.
//
// All frames of one read are handled before any request is passed on, so a request that is reset right away causes no work.
// Frames for the peer are gathered and written once a turn.

public import PikoBase
internal import PikoMemory
public import PikoReactor
public import PikoWire

/// One HTTP/2 connection. Subclasses serve its streams, or open them.
open class HTTP2Connection: ChannelDelegate {
    /// How often time limits are checked, and how long a peer has to answer the PING after our first GOAWAY.
    private static let tick: Duration = .seconds(2)
    /// How long a channel waits for another stream.
    private static let channelIdleTime: Duration = .seconds(10)
    private static let suspicionTime: Duration = .milliseconds(250)
    private static let flushBytes: Int = 32_768

    final let loop: Loop
    final let session: HTTP2Session
    public final let isSecure: Bool
    final let carrier: Channel
    private final let secureCarrier: TLSChannel?
    /// Its settings give the time limits: `headTimeout`, `idleTimeout` and `writeTimeout`.
    private final let context: HTTPContext
    /// By slot.
    private final var channels: [HTTP2Channel?] = []
    /// Channels with work to do.
    private final var queue: [HTTP2Channel] = []
    /// The slot that sends first when there is room again, so that streams take turns.
    private final var firstToSend: Int = 0
    /// The start of a frame that is not whole yet.
    private final var input: ByteBuffer = ByteBuffer()
    private final var scratch: ByteBuffer = ByteBuffer()
    private final var task: WorkTask?
    private final var timer: CallbackTimer?
    /// Whether the timer waits for the idle limit instead of ticking.
    private final var isResting: Bool = false
    private final var lastBusy: Instant
    private final var lastReceived: Instant
    /// Nil while we leave the peer's frames in the socket. The peer is not late for that time.
    private final var readingSince: Instant? = Instant(nanoseconds: 0)
    /// Whether we have ended our side of the carrier.
    private final var isFinished: Bool = false
    /// How far the socket had sent when it was last seen to move.
    private final var sending: (mark: UInt64?, since: Instant)
    public private(set) final var isOver: Bool = false

    /// Takes over the channel.
    public init(_ context: HTTPContext, over carrier: Channel, role: HTTP2Session.Role, limits: HTTP2Limits) {
        self.context = context
        self.carrier = carrier
        loop = context.loop
        secureCarrier = carrier as? TLSChannel
        isSecure = carrier is TLSChannel
        session = HTTP2Session(role: role, limits: limits, now: loop.now)
        lastReceived = loop.now
        lastBusy = loop.now
        sending = (nil, loop.now)
        super.init()
        session.faulted = { [unowned self] in faulted($0) }
        session.random = { Random.bytes($0) }
        task = WorkTask(self)
        timer = CallbackTimer(loop) { [unowned self] in checkTime() }
        carrier.delegate = self
    }

    /// Starts to work. `early`: bytes that were read from the channel before.
    public final func start(early: Span<UInt8> = Span()) {
        timer?.schedule(after: Self.tick)
        carrier.resumeReading()
        receive(early)
    }

    // MARK: For subclasses

    /// The peer has sent its settings: it speaks HTTP/2.
    open func becameReady() {}

    /// A client's request needs a user for this channel, who also gets later requests on it.
    open func serve(_ channel: HTTP2Channel) {}

    /// A client has opened a stream.
    open func streamOpened() {}

    /// A stream has ended, or the socket takes bytes again.
    open func gainedRoom() {}

    /// Whether the stream's receive window may grow although memory is short.
    open func sparesWindow(of channel: HTTP2Channel) -> Bool { false }

    /// The last stream has ended.
    open func becameIdle() {}

    /// The service has refused a request because it wants HTTP/1.1.
    open func http1Required() {}

    /// The peer broke the protocol or reached a limit.
    open func faulted(_ fault: HTTP2Fault) {}

    /// The connection is over. Called once.
    open func ended() {}

    /// Whether it has no stream.
    public final var isIdle: Bool { session.streamCount == 0 }

    /// Whether the peer has fallen behind in reading the socket.
    public final var isCongested: Bool { session.isCongested }

    /// Its channels, also the idle ones.
    public final var streams: [HTTP2Channel] { channels.compactMap { $0 } }

    /// What the socket holds, and the streams whose users have left. Nil if nothing waits.
    public final var backlog: TransferBacklog? { TransferBacklog(self) }

    final var isShortOfMemory: Bool { context.isShortOfMemory }

    /// Leaves the peer's frames in the socket, or reads them again.
    public final func setReading(_ reads: Bool) {
        readingSince = reads ? loop.now : nil
        if reads { carrier.resumeReading() } else { carrier.pauseReading() }
    }

    /// A channel for one request to the service; nil if the connection is full or ending.
    public final func open() -> HTTP2Channel? {
        guard !isOver, let slot = session.open() else { return nil }
        wake()
        return begin(slot)
    }

    /// A channel for one request over a new connection, which ends with that request.
    public static func openSingle(_ loop: Loop, over carrier: Channel) -> HTTP2Channel? {
        let context: HTTPContext = HTTPContext(loop, settings: HTTPSettings())
        let connection: HTTP2Connection = HTTP2Connection(context, over: carrier, role: .client, limits: HTTP2Limits())
        connection.start()
        defer { connection.goAway() }
        return connection.open()
    }

    /// Ends the connection when its streams have ended.
    public final func goAway() {
        guard !isOver, session.phase == .open else { return }
        session.goAway()
        timer?.schedule(after: Self.tick)
        workSoon()
    }

    /// Ends the connection now, and its streams with it.
    public final func close() {
        guard !isOver else { return }
        flush()
        carrier.close()
        end()
    }

    /// The same, and drops what waits for the peer.
    public final func abort(for cause: FailureCause) {
        noteCut(for: cause)
        carrier.abort()
        end()
    }

    // MARK: From the carrier

    public override final func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) { receive(bytes.span) }

    public override final func channelDrained(_ channel: Channel) {
        session.isCongested = false
        unblock()
        gainedRoom()
    }

    public override final func channelEnded(_ channel: Channel) { close() }

    public override final func channelFailed(_ channel: Channel, error: ChannelError) { end() }

    private func receive(_ bytes: Span<UInt8>) {
        lastReceived = loop.now
        wake()
        // Frees the slots of finished streams, which the peer may already count as closed.
        runQueue()
        do {
            if input.isEmpty {
                let used: Int = try readFrames(bytes)
                input.append(bytes.extracting(used...))
            } else {
                input.append(bytes)
                let used: Int = try readFrames(input.span)
                input.consume(used)
            }
        } catch {
            return fail(error)
        }
        runQueue()
        flushIfFull()
        workSoon()
    }

    /// Handles the whole frames in `bytes` and returns their length.
    private func readFrames(_ bytes: Span<UInt8>) throws(HTTP2Fault) -> Int {
        var offset: Int = 0
        var hasWindow: Bool = false
        while !isOver, let event = try session.next(bytes, at: &offset, now: loop.now) {
            switch event {
            case .ready:
                hasWindow = true
                becameReady()
            case .windowOpened: hasWindow = true
            case .fields(let slot, let isNew, let isEnd):
                if isNew { accept(slot) }
                try pass(to: slot) { channel throws(HTTP2Fault) in try channel.receiveFields(isEnd: isEnd) }
            case .data(let slot, let range, let isEnd):
                try pass(to: slot) { channel throws(HTTP2Fault) in try channel.receiveData(bytes.extracting(range), isEnd: isEnd) }
            case .reset(let slot, let code):
                if code == .http11Required { http1Required() }
                channels[slot]?.receiveReset(code)
            }
        }
        if hasWindow { unblock() }
        return offset
    }

    private func accept(_ slot: Int) {
        let channel: HTTP2Channel = begin(slot)
        streamOpened()
        if session.fieldsAreTooLarge { channel.refuseLargeHead() }
    }

    private func begin(_ slot: Int) -> HTTP2Channel {
        if slot == channels.count { channels.append(nil) }
        let channel: HTTP2Channel = channels[slot] ?? HTTP2Channel(self, slot: slot)
        channels[slot] = channel
        channel.begin()
        return channel
    }

    /// Gives a part of a message to its channel, and resets the stream if the message is malformed.
    private func pass(to slot: Int, _ part: (HTTP2Channel) throws(HTTP2Fault) -> Void) throws(HTTP2Fault) {
        guard let channel = channels[slot] else { return }
        do {
            try part(channel)
            enqueue(channel)
        } catch {
            try session.reject(slot, error, now: loop.now)
            if session.role == .server { channel.cutCause = error.clientCause }
            channel.fail(.protocolViolation)
        }
    }

    // MARK: For channels

    final func enqueue(_ channel: HTTP2Channel) {
        guard !channel.isQueued else { return }
        channel.isQueued = true
        queue.append(channel)
        workSoon()
    }

    final func release(_ slot: Int, _ code: HTTP2ErrorCode) {
        session.release(slot, code)
        lastBusy = loop.now
        workSoon()
        gainedRoom()
        if isIdle { becameIdle() }
    }

    /// A request was given up without an answer. If nothing else came either, the connection may be dead and gets no new requests.
    final func retireIfSilent(since sent: Instant) {
        if loop.now - max(sent, lastReceived) >= Self.suspicionTime { goAway() }
    }

    final func remove(_ channel: HTTP2Channel) { channels[channel.slot] = nil }

    final func flushIfFull() { if session.output.count >= Self.flushBytes { flush() } }

    // MARK: Work

    private func workSoon() { loop.afterTurn(task ?? WorkTask(self)) }

    private func unblock() {
        var first: Int?
        for step in channels.indices {
            guard let channel = channels[(firstToSend + step) % channels.count], channel.isBlocked else { continue }
            first = first ?? channel.slot
            enqueue(channel)
        }
        if let first { firstToSend = first + 1 }
    }

    private func runQueue() {
        var index: Int = 0
        while index < queue.count {
            let channel: HTTP2Channel = queue[index]
            index += 1
            channel.isQueued = false
            channel.work(scratch: &scratch)
        }
        queue.removeAll(keepingCapacity: true)
    }

    private func work() {
        runQueue()
        session.announceSettings()
        flush()
        guard session.phase == .closing, isIdle, !isFinished else { return }
        guard session.role == .server else { return close() }
        // A client sends window updates until it has read everything. A closed socket would answer them with a reset.
        isFinished = true
        carrier.finish()
        wake()
    }

    private func flush() {
        guard !session.output.isEmpty else { return }
        if !isOver, !isFinished {
            session.output.withSpan(0..<session.output.count) { frames in
                if let secureCarrier, loop.isAfterTurn { secureCarrier.writeCollected(frames) } else { carrier.write(frames) }
            }
            if !carrier.isWritable { session.isCongested = true }
        }
        session.output.removeAll()
        if isShortOfMemory, session.output.spareBytes > Self.flushBytes { session.output.releaseIfEmpty() }
    }

    private final class WorkTask: AfterTurn {
        private let owner: HTTP2Connection

        init(_ owner: HTTP2Connection) { self.owner = owner }

        override func run() { owner.work() }
    }

    // MARK: Time and ends

    private func wake() {
        guard isResting else { return }
        isResting = false
        timer?.schedule(after: Self.tick)
    }

    private func checkTime() {
        let settings: HTTPSettings = context.settings
        func isPast(_ limit: Duration, _ since: Instant) -> Bool { limit > .zero && loop.now - since >= limit }
        let mark: UInt64? = carrier.sendingMark
        if mark == nil || mark != sending.mark { sending = (mark, loop.now) }
        if isPast(settings.writeTimeout, sending.since) { return fail(.beyond(.time, "the connection was not read in time")) }
        if let since = session.incompleteSince, let readingSince, isPast(settings.headTimeout, max(since, readingSince)) {
            guard session.awaitsClientPreface else { return fail(.beyond(.time, "headers took too long")) }
            // Browsers open spare connections that they may never use.
            session.confirmGoAway()
            return close()
        }
        if isFinished, isPast(settings.writeTimeout, lastBusy) || isPast(Self.tick, lastReceived) && !carrier.awaitsPeer { return close() }
        if session.phase == .announced { session.confirmGoAway() }
        if secureCarrier?.needsNewKeys == true { goAway() }
        for channel in channels { channel?.sweep(idleTime: Self.channelIdleTime, writeTime: settings.writeTimeout) }
        workSoon()
        if session.phase == .open, isIdle, session.incompleteSince == nil, isPast(settings.idleTimeout, lastBusy) { return goAway() }
        isResting = session.phase == .open && mark == nil && session.incompleteSince == nil && channels.allSatisfy { $0 == nil }
        guard isResting else {
            timer?.schedule(after: Self.tick)
            return
        }
        session.releaseBuffers()
        input.releaseIfEmpty()
        scratch = ByteBuffer()
        if settings.idleTimeout > .zero { timer?.schedule(at: lastBusy + settings.idleTimeout) }
    }

    private func fail(_ fault: HTTP2Fault) {
        faulted(fault)
        session.confirmGoAway(fault)
        noteCut(for: fault.clientCause)
        close()
    }

    /// We are about to end a client's connection. A service's faults need no cause, because its side is blamed anyway.
    private func noteCut(for cause: FailureCause) {
        guard session.role == .server else { return }
        for channel in channels { channel?.cutCause = cause }
    }

    private func end() {
        guard !isOver else { return }
        isOver = true
        timer?.cancel()
        timer = nil
        task = nil
        for channel in channels { channel?.connectionEnded() }
        ended()
    }
}

extension HTTP2Fault {
    /// Why a client's requests fail after this fault.
    fileprivate var clientCause: FailureCause { limit == .time ? .clientTimeout : .invalidRequest }
}
