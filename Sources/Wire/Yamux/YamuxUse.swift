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

    mutating func note(now: Instant) {
        if let last, now - last < Self.pauseMax { return self.last = now }
        earlierUntil = last == nil ? now + Self.pauseMax : steadyUntil
        runStart = now
        last = now
    }

    /// Whether silence should be noticed soon. `isAwaited`: a request still waits for the peer.
    func isWatched(at now: Instant, isAwaited: Bool) -> Bool {
        guard let last else { return false }
        return now < (isAwaited ? last + YamuxLimits.useTime : steadyUntil)
    }

    private var steadyUntil: Instant {
        guard let last else { return earlierUntil }
        return max(earlierUntil, last + min((last - runStart) * Self.afterRun, YamuxLimits.useTime))
    }
}
