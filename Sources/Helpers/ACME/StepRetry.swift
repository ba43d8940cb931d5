// Decides whether a failed step of an order is repeated, and when. Pure.

internal import PikoHelperJobs

/// The retries of one step.
struct StepRetry {
    /// The total of the pauses that is left.
    private var budget: Duration
    private var next = Duration.milliseconds(250)

    /// Outside a rate limit, Retry-After is only a hint. ZeroSSL sends a whole day while it goes on validating.
    static let hintMax = Duration.seconds(8)

    init(budget: Duration) { self.budget = budget }

    /// Nil: give up, and leave the next attempt to the supervisor.
    mutating func pause(after problem: ACMEProblem) -> Duration? {
        let asked = problem.failure.retryAfter
        let pause = max(next, problem.failure.fault == .rateLimit ? asked : min(asked, Self.hintMax))
        guard problem.isTransient, pause <= budget else { return nil }
        budget -= pause
        next = min(next * 2, Self.hintMax)
        return pause
    }
}
