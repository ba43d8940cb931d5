// When a retiring worker resets the session of an original agent. Such an agent reconnects only after its session broke, so the session
// must be idle. A busy one never is, unless new requests are held back for a moment.

import PikoBase

/// The decisions for one session.
struct ResetSchedule {
    enum Step: Equatable {
        case serve
        /// New requests wait while the running ones finish.
        case hold
        case reset
    }

    private static let holdTime = Duration.milliseconds(500)
    private static let pauseMax = Duration.seconds(300)

    private var holdsFrom: Instant
    /// Grows, because holding is in vain while the session carries a long stream.
    private var pause = Duration.seconds(2)

    init(now: Instant) { holdsFrom = now }

    mutating func next(isIdle: Bool, now: Instant) -> Step {
        if isIdle { return .reset }
        if now < holdsFrom { return .serve }
        if now < holdsFrom + Self.holdTime { return .hold }
        holdsFrom = now + pause
        pause = min(pause * 2, Self.pauseMax)
        return .serve
    }
}
