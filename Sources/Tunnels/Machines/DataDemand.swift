// Whether data connections pay for a listener. Pure; `DataPool` reports the traffic.
//
// A data connection costs a handshake, memory at both ends and keep-alive packets. The session carries occasional small requests for less.

internal import PikoBase

/// What a listener's recent traffic asks for.
struct DataDemand {
    enum Level: Comparable {
        /// The session is enough.
        case none
        /// Many small requests. Those that overlap share packets in the session. Data connections pay for the others, and save detours.
        case busy
        /// The session would delay other streams, or cost much more CPU time.
        case heavy
    }

    /// Requests within `period` that make a listener busy, and that are too many for one worker.
    private static let period = Duration.seconds(2)
    private static let busyRequests = 20
    private static let crowdRequests = 2_000
    /// Shorter bodies are never spliced, so they don't count as bulk.
    private static let bodyBytesMin: UInt64 = 32_768
    /// Bulk data is one exchange of this size, or several within `period`.
    static let bulkBytes: UInt64 = 262_144
    /// How long each cause counts. Transfers are remembered longest, because one that has begun in the session stays there.
    private static let requestsTime = Duration.seconds(60)
    private static let streamTime = Duration.seconds(120)
    private static let transferTime = Duration.seconds(300)
    /// After this many short TCP streams in a row, streams don't count. Each would use up a connection, which costs more than its bytes.
    private static let shortStreamsMin = 16
    /// A large transfer counts for a second per kilobyte. Idle connections then cost a fraction of its bytes.
    private static let bytesPerSecond: UInt64 = 1_000
    private static let secondsMax: UInt64 = 86_400
    /// A miss opens no connection while this many have never been used, at the levels `busy` and `heavy`.
    private static let unusedWhenBusy = 4
    private static let unusedWhenHeavy = 8
    /// This many such misses without a quiet period are more than a page load. Lasting traffic needs connections at its workers.
    private static let lastingMisses = 384
    /// Bulk data within `period` that is worth a connection at every worker.
    private static let hotBytes: UInt64 = 8 * 1_048_576

    private var periodEnd = Instant(nanoseconds: 0)
    private var requests = 0
    private var bytes: UInt64 = 0
    private var busyUntil = Instant(nanoseconds: 0)
    private var heavyUntil = Instant(nanoseconds: 0)
    private var crowdUntil = Instant(nanoseconds: 0)
    private var streamsUntil = Instant(nanoseconds: 0)
    private var shortStreams = 0
    /// Until then, every miss opens a connection.
    private var hotUntil = Instant(nanoseconds: 0)
    private var ignoredMisses = 0

    func level(at now: Instant) -> Level {
        let expectsLongStream = now < streamsUntil && shortStreams < Self.shortStreamsMin
        return now < heavyUntil || expectsLongStream ? .heavy : now < busyUntil ? .busy : .none
    }

    /// The level whose budget applies. A crowd needs shortcuts at every worker, so it gets as many connections as heavy traffic.
    func budgetLevel(at now: Instant) -> Level { now < crowdUntil ? .heavy : level(at: now) }

    /// Counts a request that came through the session, and returns whether it opens a connection. A connection lands at any worker,
    /// and with TLS it can't move. So on a large server, most never meet a visitor. `unused` includes those that are being opened.
    mutating func missOpensConnection(unused: Int, now: Instant) -> Bool {
        let unusedMax = level(at: now) == .heavy ? Self.unusedWhenHeavy : Self.unusedWhenBusy
        if unused < unusedMax || now < max(hotUntil, crowdUntil) { return true }
        ignoredMisses += 1
        guard ignoredMisses >= Self.lastingMisses else { return false }
        ignoredMisses = 0
        hotUntil = now + Self.requestsTime
        return true
    }

    /// An HTTP request arrived, by either transport.
    mutating func noteRequest(now: Instant) {
        advance(now)
        requests += 1
        if requests == Self.busyRequests { busyUntil = now + Self.requestsTime }
        if requests == Self.crowdRequests { crowdUntil = now + Self.requestsTime }
    }

    /// An exchange has carried this many bytes of bodies.
    mutating func noteBodies(_ count: UInt64, now: Instant) {
        guard count >= Self.bodyBytesMin else { return }
        advance(now)
        bytes &+= count
        guard bytes >= Self.bulkBytes else { return }
        let earned = Duration.seconds(min(count / Self.bytesPerSecond, Self.secondsMax))
        heavyUntil = max(heavyUntil, now + max(Self.transferTime, earned))
        if bytes >= Self.hotBytes { becomeHot(until: now + Self.transferTime) }
    }

    /// A raw stream or an upgrade began. Its size is unknown, and so is that of the next one.
    mutating func noteStream(now: Instant) { streamsUntil = now + Self.streamTime }

    /// A TCP stream has ended, or is no longer short.
    mutating func note(_ stream: StreamExtent, now: Instant) {
        shortStreams = stream.isShort ? shortStreams + 1 : 0
        if stream.isLarge { heavyUntil = max(heavyUntil, now + Self.transferTime) }
    }

    /// The session lost a packet on a long path, and its requests overlap. Each loss delays all of them by a round trip.
    mutating func noteLoss(now: Instant) { becomeHot(until: now + Self.transferTime) }

    private mutating func becomeHot(until end: Instant) {
        heavyUntil = max(heavyUntil, end)
        hotUntil = max(hotUntil, end)
    }

    private mutating func advance(_ now: Instant) {
        guard now >= periodEnd else { return }
        let wasQuiet = requests < Self.busyRequests || now >= periodEnd + Self.period
        if wasQuiet { ignoredMisses = 0 }
        periodEnd = now + Self.period
        requests = 0
        bytes = 0
    }
}
