// Decides how long a session pings quickly after a request. Steady traffic needs a fast failover. A device that is polled twice a minute
// would spend most of its packets on the pings.

internal import PikoBase

/// The rhythm of a session's requests.
struct YamuxUse {
    /// A longer pause ends a run of requests.
    private static let pauseMax = Duration.seconds(10)
    /// The quick pings outlast a run by this multiple of its length, up to `YamuxLimits.useTime`.
    private static let afterRun = 4

    private var last: Instant?
    private var runStart = Instant(nanoseconds: 0)
    /// What earlier runs have earned. The session's first request gets one pause, because no rhythm is known yet.
    private var earlierUntil = Instant(nanoseconds: 0)
    private var lastPing: Instant?
    /// The peer's pings in a row that came much sooner than it had announced.
    private var quickPings: UInt8 = 0
    /// A single request causes fewer.
    private static let steadyPings: UInt8 = 4

    /// An agent pings quickly while its data connections are busy, perhaps at other workers. Returns whether it does so now.
    mutating func notePing(_ value: UInt32, now: Instant) -> Bool {
        guard let interval = PingAnnouncement.interval(in: value) else { return false }
        let quickTime = interval / 4
        let isQuick = exchange(&lastPing, with: now).map { now - $0 < quickTime } ?? false
        quickPings = isQuick ? min(quickPings + 1, Self.steadyPings) : 0
        guard quickPings == Self.steadyPings else { return false }
        earlierUntil = max(earlierUntil, now + quickTime)
        return true
    }

    mutating func note(now: Instant) {
        if let last, now - last < Self.pauseMax { return self.last = now }
        earlierUntil = last == nil ? now + Self.pauseMax : steadyUntil
        runStart = now
        last = now
    }

    /// Whether silence should be noticed soon. `isAwaited`: a request still waits for the peer.
    func isWatched(at now: Instant, isAwaited: Bool) -> Bool {
        if isAwaited, let last, now < last + YamuxLimits.useTime { return true }
        return now < steadyUntil
    }

    private var steadyUntil: Instant {
        guard let last else { return earlierUntil }
        return max(earlierUntil, last + min((last - runStart) * Self.afterRun, YamuxLimits.useTime))
    }
}
