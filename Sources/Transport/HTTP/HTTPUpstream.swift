// One HTTP/1.1 client connection over a channel, used for one exchange after another, and the pool that keeps the idle ones.
//
// An idle connection is read, so that its end, or bytes that nobody asked for, take it out of the pool before a request
// is put on it. The pool hands out the one that was used last, and drops those that have been idle for too long.
//
// A connection may have died without a word (a middlebox forgot it). One that has been idle for a while is therefore watched
// when a request goes out on it: if the peer's kernel has acknowledged nothing of it after `doubtTime`, it is given up
// while there is still time for another.

public import PikoBase
internal import PikoMemory
public import PikoReactor
internal import PikoWire

/// A connection to an HTTP origin: the service, or an agent's stream.
open class HTTPUpstream: ChannelDelegate {
    /// What becomes of the connection after a request.
    public enum Ending: Sendable {
        case keep
        /// It is not used again, but the request doesn't say so.
        case silent
        /// The request says `Connection: close`.
        case announced
        /// The same, and a service that announces its close gets to close first. The side that does holds a port for a minute.
        case byService
    }

    public final let channel: Channel
    /// Whether at least one exchange ended well on it: a failure may then mean that the peer had given it up.
    @safe @exclusivity(unchecked) public fileprivate(set) final var isReused = false
    /// Whether it waited in a pool for the exchange in progress. Its peer may have gone meanwhile.
    fileprivate final var hasWaited = false
    /// Whether a failure before any answer may come from the time before the request.
    final var mayBeStale: Bool { isReused || hasWaited }
    /// The pool it goes back to; nil: it is closed after one exchange.
    public final let pool: UpstreamPool?
    /// Without a pool: whether its owner uses it again, instead of it being closed after one exchange.
    private final let keepsOpen: Bool
    /// Whether the next request tells the agent that it came through another worker or node.
    @safe @exclusivity(unchecked) public final var marksDetour = false
    /// The exchange in progress.
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    final var connection: HTTPConnection?
    /// A response head that has not come whole.
    final var input = ByteBuffer()
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    final var parser = TidyHeadParser()
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    final var head = Head()
    @safe @exclusivity(unchecked) public fileprivate(set) final var idleSince = Instant(nanoseconds: 0)
    private final var isDead = false
    private final var hasPeerEnded = false
    /// Whether it had been idle for so long that it may have died unnoticed.
    fileprivate final var isDoubtful = false
    /// What had gone out before the request.
    private final var sentBefore: UInt64?
    /// What the peer had acknowledged before the request that goes out on a doubtful connection; nil: no doubt.
    private final var acknowledgedBefore: UInt64?

    /// How long a connection may have been idle without doubt, and how long the peer's kernel may take to acknowledge.
    public static let doubtAfter = Duration.seconds(5)
    static let doubtTime = Duration.seconds(3)

    /// Takes over the channel.
    public init(
        _ channel: Channel, pool: UpstreamPool?, keepsOpen: Bool = false, isReused: Bool = false
    ) {
        self.channel = channel
        self.pool = pool
        self.keepsOpen = keepsOpen
        self.isReused = isReused
        super.init()
        channel.delegate = self
    }

    /// Whether it is closed after the exchange in progress, instead of going back to its pool.
    @safe @exclusivity(unchecked) public final var retires = false
    /// What follows the current request.
    public final var ending = Ending.keep
    /// Whether it has carried a `ConnectionLogin`. It then belongs to one client and never returns to its pool.
    @safe @exclusivity(unchecked) public internal(set) final var isDedicated = false

    /// Closes the connection now, or after the exchange in progress.
    public final func retire() {
        retires = true
        closeIfIdle()
    }

    /// The connection is over, or its channel was handed on. Called once.
    open func ended() {}

    /// `takeChannel` was called.
    open func willHandOver() {}

    /// An exchange ended well and the connection waits for the next one.
    open func becameIdle() {}

    /// The peer has closed or reset the connection while it waited.
    open func closedWhileIdle() {}

    /// A pool keeps one such connection beyond its idle timeout.
    open var isReserve: Bool { false }

    /// Whether the service itself reads what is sent, and no process of ours.
    open var leadsToService: Bool { false }

    /// Whether the peer may be an agent that reads the `AdmissionMark`.
    open var takesAdmissionMark: Bool { false }

    /// A request with a body is about to go out. The subclass may set `ending`.
    open func willSendBody(isAdmitted: Bool) {}

    /// The last response is whole, and the peer has yet to close. `isAnnounced`: it has said that it will.
    /// True: the subclass has taken the channel.
    open func closesLater(isAnnounced: Bool) -> Bool { false }

    /// What the exchange's request says about the connection. A connection that announces its close is not used again.
    final func announce(for exchange: borrowing Exchange) -> ConnectionMode {
        if isDedicated {
            ending = .keep
        } else if exchange.framing != .none, exchange.framing != .length(0) {
            willSendBody(isAdmitted: exchange.isAdmitted)
        }
        if ending != .keep { retires = true }
        if exchange.wantsUpgrade { return .upgrade }
        return ending == .keep || ending == .silent ? .keepAlive : .close
    }

    /// Whether it waits for an exchange.
    public final var isIdle: Bool { connection == nil && !isDead }

    /// Whether losing it would cost nothing but a retry.
    public final var isReplaceable: Bool {
        if isDedicated { return false }
        guard let connection else { return true }
        return connection.exchange.isRepeatable(connection.head.method)
    }

    /// A request is about to go out: whether it should be asked after `doubtTime` whether it `isDead`. `limits`: of the response's heads.
    final func beginExchange(_ limits: HeadLimits) -> Bool {
        parser.beginExchange(limits)
        acknowledgedBefore = nil
        sentBefore = channel.sentMark
        guard isDoubtful, channel.hasOwnSocket else { return false }
        isDoubtful = false
        acknowledgedBefore = channel.acknowledgedMark
        return acknowledgedBefore != nil
    }

    /// Whether the peer's kernel has acknowledged nothing of the request on a doubtful connection.
    final var isUnanswered: Bool {
        guard let before = acknowledgedBefore.take(), let acknowledged = channel.acknowledgedMark else { return false }
        // With kernel TLS, the mark falls a little with each unacknowledged record.
        return Int64(bitPattern: acknowledged &- before) <= 0
    }

    /// Whether the peer's kernel has acknowledged nothing of the request: then nobody has read any of it. So it is when the peer closed a
    /// kept connection just as the request went out.
    final var hasTakenNothing: Bool {
        if let stream = channel as? HTTP2Channel { return stream.wasRefused }
        guard let sentBefore, let acknowledged = channel.acknowledgedMark else { return false }
        return acknowledged <= sentBefore
    }

    /// Its peer is not there any more, as somebody else found out: one that waits is closed, and a request that may be sent again
    /// is.
    public final func giveUp() {
        if let connection {
            retires = true
            connection.upstreamGivenUp(self)
        } else if !isDead {
            pool?.remove(self)
            close()
        }
    }

    /// Ends the connection if it waits; one in use ends with its exchange.
    public final func closeIfIdle() {
        if isIdle { close() }
    }

    /// Ends an exchange in good order: the connection waits for the next one.
    final func release() {
        if isDedicated, let connection { idleSince = connection.context.loop.now }
        connection = nil
        input = ByteBuffer()
        parser.reset()
        isReused = true
        let isKept = !retires && (isDedicated || pool?.put(self) ?? keepsOpen)
        guard isKept, !isDead else {
            closeAfterResponse()
            return
        }
        channel.resumeReading()
        becameIdle()
    }

    /// Ends an exchange that can't be continued on this connection.
    final func discard() {
        connection = nil
        guard !isDead else { return }
        isDead = true
        channel.abort()
        ended()
    }

    /// Ends the connection after a whole response that leaves it unfit for another.
    final func closeAfterResponse() {
        if !hasPeerEnded, !isDead, closesLater(isAnnounced: !head.isPersistent) { return }
        close()
    }

    /// Ends the connection in good order.
    final func close() {
        connection = nil
        guard !isDead else { return }
        isDead = true
        channel.close()
        ended()
    }

    /// Hands the channel to a relay after an upgrade, or to whoever serves it from now on.
    public final func takeChannel() -> Channel {
        willHandOver()
        connection = nil
        isDead = true
        channel.delegate = nil
        ended()
        return channel
    }

    public override final func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        guard let connection else {
            pool?.remove(self)
            discard()
            return
        }
        Heap.prefetch(self)
        Heap.prefetch(connection, bytes: HTTPContext.connectionBytes)
        Heap.prefetch(connection.channel)
        connection.responseReceived(bytes.span, from: self)
        while parser.isHolding, let connection = self.connection { passTidied(to: connection) }
    }

    /// Gives a head that came in loose lines, and what came behind it, to the exchange once more, in lines that may be passed on.
    private func passTidied(to connection: HTTPConnection) {
        var tidied = ByteBuffer()
        parser.tidy(head, input.span, into: &tidied)
        input.removeAll()
        connection.responseReceived(tidied.span, from: self)
    }

    public override final func streamPumped(_ stream: Stream) { connection?.responsePumped(from: self) }

    public override final func channelEnded(_ channel: Channel) {
        hasPeerEnded = true
        guard let connection else {
            closedWhileIdle()
            pool?.remove(self)
            close()
            return
        }
        connection.upstreamEnded(self)
    }

    public override final func channelDrained(_ channel: Channel) {
        connection?.upstreamDrained(self)
    }

    public override final func channelFailed(_ channel: Channel, error: ChannelError) {
        if isIdle { closedWhileIdle() }
        isDead = true
        if connection == nil { pool?.remove(self) }
        ended()
        guard let connection else { return }
        self.connection = nil
        connection.upstreamFailed(self, error: error)
    }
}

/// Idle connections to one origin, last used first. Those that were never used stand behind all others.
public final class UpstreamPool {
    private let loop: Loop
    public var idleMax: Int
    public var idleTimeout: Duration
    /// Beyond this many, the oldest connections wait only for `surplusTimeout`. Closing them at once would use up the local ports,
    /// because each closed one holds its port for a minute.
    public var lastingMax = Int.max
    private var surplusTimeout: Duration { min(idleTimeout, .seconds(5)) }
    /// The never used ones first, then the others as they were put here.
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    private var idle: [HTTPUpstream] = []
    private var timer: CallbackTimer?
    public private(set) var isClosed = false

    /// Keeps at most `idleMax` connections, each for at most `idleTimeout`.
    public init(_ loop: Loop, idleMax: Int, idleTimeout: Duration) {
        self.loop = loop
        self.idleMax = idleMax
        self.idleTimeout = idleTimeout
        timer = CallbackTimer(loop) { [unowned self] in self.sweep() }
    }

    /// Connections that wait.
    public var count: Int { idle.count }

    /// The idle connection that was used last.
    public func take() -> HTTPUpstream? {
        guard let upstream = idle.popLast() else { return nil }
        Heap.prefetch(upstream)
        Heap.prefetch(upstream.channel)
        upstream.hasWaited = true
        upstream.isDoubtful = loop.now - upstream.idleSince >= HTTPUpstream.doubtAfter
        return upstream
    }

    /// The idle connection that `take` would give.
    public var next: HTTPUpstream? { idle.last }

    /// The idle connection that `take` would give last.
    public var oldest: HTTPUpstream? { idle.first }

    public func closeOldest() {
        if !idle.isEmpty { idle.removeFirst().close() }
    }

    /// Puts in a connection that was never used; false when it can't be kept, and is closed.
    public func add(_ upstream: HTTPUpstream) -> Bool {
        guard !isClosed, idle.count < idleMax else {
            upstream.close()
            return false
        }
        upstream.idleSince = loop.now
        idle.insert(upstream, at: 0)
        if let timer, !timer.isScheduled { timer.schedule(after: idleTimeout) }
        upstream.channel.resumeReading()
        return true
    }

    /// The newest of the connections that were never used.
    public func takeUnused() -> HTTPUpstream? {
        guard let first = idle.first, !first.isReused else { return nil }
        idle.removeFirst()
        return first
    }

    /// Closes the idle connections for which `condition` holds.
    public func close(where condition: (HTTPUpstream) -> Bool) {
        let closing = idle.filter(condition)
        idle.removeAll(where: condition)
        for upstream in closing { upstream.close() }
    }

    /// Closes all that are idle, and keeps none from now on.
    public func close() {
        isClosed = true
        timer?.cancel()
        let closing = idle
        idle = []
        for upstream in closing { upstream.close() }
    }

    fileprivate func put(_ upstream: HTTPUpstream) -> Bool {
        guard !isClosed, idle.count < idleMax else { return false }
        upstream.idleSince = loop.now
        idle.append(upstream)
        if idle.count - 1 == lastingMax { timer?.schedule(at: idle[0].idleSince + surplusTimeout) }
        if let timer, !timer.isScheduled { timer.schedule(after: idleTimeout) }
        return true
    }

    fileprivate func remove(_ upstream: HTTPUpstream) {
        if let index = idle.lastIndex(where: { $0 === upstream }) { idle.remove(at: index) }
    }

    private func sweep() {
        idle.first(where: \.isReserve)?.idleSince = loop.now
        close { $0.idleSince + idleTimeout <= loop.now }
        let surplus = Array(idle.dropLast(lastingMax).prefix { $0.idleSince + surplusTimeout <= loop.now })
        idle.removeFirst(surplus.count)
        for upstream in surplus { upstream.close() }
        var oldest = Instant.never
        for upstream in idle { oldest = min(oldest, upstream.idleSince) }
        if oldest != .never { timer?.schedule(at: oldest + (idle.count > lastingMax ? surplusTimeout : idleTimeout)) }
    }
}
