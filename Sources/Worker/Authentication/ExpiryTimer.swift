// The end of a token's life, by the wall clock. The loop's timers miss a clock step and a suspend, so this one checks the time in short steps.

import PikoReactor

/// Calls once a time has come.
final class ExpiryTimer {
    private var timer: CallbackTimer?
    private let expiry: UInt64
    private let passed: () -> Void

    private static let stepMax: UInt64 = 20

    /// `passed` is called, later, once it is `expiry`: seconds since 1970.
    init(_ loop: Loop, at expiry: UInt64, _ passed: @escaping () -> Void) {
        self.expiry = expiry
        self.passed = passed
        timer = CallbackTimer(loop) { [unowned self] in look() }
        schedule()
    }

    deinit { timer?.cancel() }

    private func look() {
        if SystemClock.unixNanoseconds / 1_000_000_000 >= expiry { passed() } else { schedule() }
    }

    private func schedule() {
        let now = SystemClock.unixNanoseconds
        let seconds = now / 1_000_000_000
        if expiry > seconds + Self.stepMax {
            timer?.schedule(after: .seconds(Int64(Self.stepMax)))
        } else {
            timer?.schedule(after: expiry <= seconds ? .zero : .nanoseconds(Int64(expiry * 1_000_000_000 - now)))
        }
    }
}

/// When an agent is asked to reconnect with a new token.
enum ExpiryReminder {
    private static let lead: UInt64 = 10
    /// An agent that came with less time left may have just been reminded, and has no better token.
    private static let lifeMin: UInt64 = 13

    /// In seconds since 1970, or nil for never. `since`: when the agent presented the token. It is before `now` if the tunnel has moved.
    static func time(expiry: UInt64, since: UInt64, now: UInt64) -> UInt64? {
        guard expiry > now, expiry - min(expiry, since) >= lifeMin else { return nil }
        // The first half is left to agents that renew inside their session.
        return expiry - min(lead, (expiry - now) / 2)
    }
}

extension SystemClock {
    /// Since 1970.
    static var unixSeconds: UInt64 { unixNanoseconds / 1_000_000_000 }
}
