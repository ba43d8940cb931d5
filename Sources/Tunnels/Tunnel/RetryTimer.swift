// Waits for a listener's next attempt. After many refusals that can take an hour, so a long wait ends when there is a new token.

internal import PikoBase
internal import PikoReactor

/// One listener's wait.
final class RetryTimer: Timer {
    private static let lookInterval = Duration.seconds(15)
    /// Above the longest ordinary wait and its jitter.
    private static let longWait = Duration.seconds(17)

    private let token: () -> String?
    private let retry: () -> Void
    private var long: (end: Instant, token: String?)?
    /// Whether a long wait goes on beyond its end.
    var isHeld: () -> Bool = { false }

    init(_ loop: Loop, token: @escaping () -> String?, retry: @escaping () -> Void) {
        self.token = token
        self.retry = retry
        super.init(loop)
    }

    var isWaitingLong: Bool { isScheduled && long != nil }

    func wait(_ time: Duration) {
        long = time > Self.longWait ? (loop.now + time, token()) : nil
        schedule(after: long == nil ? time : Self.lookInterval)
    }

    override func fired() {
        guard let long, token() == long.token else { return retry() }
        if loop.now < long.end { return schedule(at: min(long.end, loop.now + Self.lookInterval)) }
        if isHeld() { schedule(after: Self.lookInterval) } else { retry() }
    }
}
